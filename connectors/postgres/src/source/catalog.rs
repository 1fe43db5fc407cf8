//! Reads what the catalog says about a table now. No query here waits for a lock on the table.

use std::collections::BTreeMap;

use postgres_protocol::escape::escape_literal;

use super::columns::SentColumn;
use super::definition::{HeapTable, PgAttribute, TableDefinition, UnseenChange};
use crate::connection::{PgConnection, columns};
use crate::error::{Result, unexpected};
use crate::table::{key_index, number};

/// The type of the column `a`, and all that it is made of at any depth. Types below the id 16,384
/// belong to PostgreSQL itself, and never change.
const NESTED_TYPES: &str = "WITH RECURSIVE used (id) AS ( \
      SELECT a.atttypid WHERE a.atttypid >= 16384 UNION \
      SELECT part FROM used JOIN pg_type t ON t.oid = used.id, unnest(ARRAY[typelem, typbasetype] \
        || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid) \
        || ARRAY(SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid))) part \
      WHERE part >= 16384) \
    SELECT array_agg(id) FROM used";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TableCatalog {
    /// With all columns. [`Self::definition`] keeps those that the job needs.
    whole: TableDefinition,
    /// The table that has the name which the job uses, if any has.
    pub(super) named: Option<u32>,
    pub(super) has_deferrable_key: bool,
    /// The numbers of the columns of each unique index, with true if it is deferrable.
    pub(super) uniques: Vec<(Vec<i16>, bool)>,
    /// The names of the generated columns, each with true if it is stored.
    pub(super) generated: Vec<(String, bool)>,
    /// A hash of the attributes of each composite type in a column, by the column's number.
    pub(super) composites: BTreeMap<i16, Vec<i32>>,
    /// The table and all below it by their ids: partitions, or the children of `INHERITS`.
    pub(super) members: BTreeMap<u32, MemberTable>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberTable {
    /// As it stands in SQL.
    pub(super) name: String,
    /// It inherits from the table, and is not a partition.
    pub(super) is_child: bool,
    /// It is unlogged or foreign.
    pub(super) sends_nothing: bool,
    pub(super) has_full_identity: bool,
    /// Its replica identity includes its key.
    pub(super) sends_key: bool,
    /// The transaction that has made it a partition.
    pub(super) attached_by: Option<u32>,
    /// It was a table of its own first.
    pub(super) was_attached: bool,
}

impl TableCatalog {
    /// `lookup` finds the table that has the job's name for it; see [`named`](crate::table::named).
    pub(super) async fn read(
        connection: &mut PgConnection,
        oid: u32,
        lookup: &str,
    ) -> Result<Self> {
        // A migration that commits between the queries must not be seen by half.
        connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        let sql = format!(
            "SELECT (SELECT c.oid {lookup} LIMIT 1), EXISTS (SELECT FROM pg_index \
               WHERE indrelid = {oid} AND indisprimary AND NOT indimmediate)"
        );
        let [named, is_deferrable] = connection.row(&sql).await?.ok_or_else(unexpected)?;
        let mut catalog = Self {
            whole: TableDefinition { oid, ..TableDefinition::default() },
            named: named.parse().ok(),
            has_deferrable_key: is_deferrable == "t",
            ..Self::default()
        };
        catalog.read_columns(connection).await?;
        catalog.read_members(connection).await?;
        catalog.read_uniques(connection).await?;
        connection.query("COMMIT").await?;
        Ok(catalog)
    }

    /// Only the partitions of a table say that older rows have the default of a column.
    async fn read_columns(&mut self, connection: &mut PgConnection) -> Result<()> {
        let oid = self.whole.oid;
        let sql = format!(
            "SET LOCAL jit = off; WITH RECURSIVE below (id) AS (SELECT {oid}::oid UNION ALL \
               SELECT inhrelid FROM pg_inherits JOIN below ON inhparent = id \
               JOIN pg_class c ON c.oid = inhrelid AND relispartition) \
             SELECT attname, atttypid, atttypmod, attnum, attisdropped, attgenerated, \
               attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]), a.xmin, \
               EXISTS (SELECT FROM below JOIN pg_attribute m ON m.attrelid = id \
                 WHERE m.attname = a.attname AND m.atthasmissing), \
               hashtext(concat_ws(' ', attnotnull, atthasmissing, attstattarget, attstorage, \
                 attcompression, attidentity, attcollation, attacl, attoptions, adbin)), \
               (SELECT string_agg(hashtext(e.oid || ' ' || enumlabel)::text, ' ' ORDER BY e.oid) \
                 FROM pg_enum e WHERE enumtypid = ANY (types)), \
               array_to_string(ARRAY( \
                 SELECT hashtext(string_agg(m.atttypid::text, ' ' ORDER BY m.attnum)) \
                 FROM pg_type r JOIN pg_attribute m ON m.attrelid = r.typrelid \
                 WHERE r.oid = ANY (types) GROUP BY r.oid ORDER BY r.oid), ' ') \
             FROM pg_attribute a CROSS JOIN LATERAL ({NESTED_TYPES}) nested (types) \
             LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum \
             LEFT JOIN pg_index ON indexrelid = {} \
             WHERE attrelid = {oid} AND attnum > 0 ORDER BY attnum",
            key_index(oid)
        );
        for row in connection.query(&sql).await? {
            let [name, type_oid, modifier, own, is_dropped, rest @ ..] = columns::<12>(row)?;
            let [generated, is_key, xmin, has_missing, settings, labels, attributes] = rest;
            self.whole.last_number = number(&own)?;
            if is_dropped == "t" {
                self.whole.last_dropped = self.whole.last_number;
                continue;
            }
            let composites = attributes.split_whitespace().map(number).collect::<Result<_>>()?;
            self.composites.insert(self.whole.last_number, composites);
            self.generated
                .extend((!generated.is_empty()).then(|| (name.clone(), generated == "s")));
            self.whole.columns.push(PgAttribute {
                sent: SentColumn {
                    name,
                    type_oid: number(&type_oid)?,
                    modifier: number(&modifier)?,
                },
                number: self.whole.last_number,
                is_key: is_key == "t",
                xmin: number(&xmin)?,
                settings: number(&settings)?,
                has_missing: has_missing == "t",
                labels: labels.split_whitespace().map(number).collect::<Result<_>>()?,
            });
        }
        Ok(())
    }

    /// If `lower(email)` is unique, so is `email`. A job can filter rows as a partial index does.
    async fn read_uniques(&mut self, connection: &mut PgConnection) -> Result<()> {
        let sql = format!(
            "SELECT array_to_string((indkey::int2[])[0:indnkeyatts - 1] || ARRAY( \
                 SELECT refobjsubid::int2 FROM pg_depend WHERE indexprs IS NOT NULL \
                 AND classid = 'pg_class'::regclass AND objid = indexrelid ORDER BY 1), ' '), \
               indimmediate FROM pg_index \
             WHERE indrelid = {} AND indisunique ORDER BY 1, 2",
            self.whole.oid
        );
        for row in connection.query(&sql).await? {
            let [numbers, is_immediate] = columns(row)?;
            let numbers = numbers.split(' ').filter(|it| *it != "0").map(number);
            self.uniques.push((numbers.collect::<Result<_>>()?, is_immediate != "t"));
        }
        self.uniques.dedup();
        Ok(())
    }

    /// `pg_partition_tree` would wait for the lock of each partition. `ATTACH` alters all columns,
    /// which tells it from `PARTITION OF` even in the transaction that has created the table.
    async fn read_members(&mut self, connection: &mut PgConnection) -> Result<()> {
        let (root, key) = (self.whole.oid, key_index("id"));
        let sql = format!(
            "WITH RECURSIVE below (id, attached) AS (SELECT {root}::oid, NULL UNION ALL \
               SELECT inhrelid, i.xmin::text FROM pg_inherits i JOIN below ON inhparent = id) \
             SELECT id, id::regclass, relkind, relfilenode, relispartition, \
               relpersistence <> 'p' AND relkind = 'r', relreplident = 'f', \
               attached, attached <> t.xmin::text OR NOT EXISTS (SELECT FROM pg_attribute a \
                 JOIN pg_attribute s USING (attrelid) WHERE attrelid = id AND a.attnum > 0 \
                 AND s.attnum = -1 AND a.cmin::text = s.cmin::text), \
               EXISTS (SELECT FROM pg_index i, pg_index k WHERE i.indrelid = id \
                 AND k.indexrelid = {key} AND i.indimmediate AND i.indisvalid \
                 AND (i.indisreplident AND relreplident = 'i' OR i.indisprimary \
                 AND relreplident = 'd') AND (i.indkey::int2[])[0:i.indnkeyatts - 1] \
                 @> (k.indkey::int2[])[0:k.indnkeyatts - 1]) \
             FROM below JOIN pg_class c ON c.oid = id JOIN pg_type t ON t.oid = reltype ORDER BY 1"
        );
        for row in connection.query(&sql).await? {
            let [oid, name, kind, file, is_partition, is_unlogged, rest @ ..] = columns::<10>(row)?;
            let [is_full, attached_by, attached, sends_key] = rest;
            let oid = number(&oid)?;
            let is_child = oid != root && is_partition != "t";
            if kind == "r" && !is_child {
                self.whole.heaps.push(HeapTable { oid, file: number(&file)? });
            }
            let member = MemberTable {
                name,
                is_child,
                sends_nothing: kind == "f" || is_unlogged == "t",
                has_full_identity: is_full == "t",
                sends_key: is_full == "t" || sends_key == "t",
                attached_by: attached_by.parse().ok(),
                was_attached: oid != root && attached == "t",
            };
            self.members.insert(oid, member);
        }
        Ok(())
    }

    pub(super) const fn oid(&self) -> u32 {
        self.whole.oid
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = &SentColumn> {
        self.whole.columns.iter().map(|it| &it.sent)
    }

    /// The `attnum` of a column; 0 if the table has no column of this name.
    pub(super) fn number_of(&self, name: &str) -> i16 {
        self.whole.columns.iter().find(|it| it.sent.name == name).map_or(0, |it| it.number)
    }

    /// The tables that inherit from it, by their ids.
    pub(super) fn children(&self) -> impl Iterator<Item = (&u32, &MemberTable)> {
        self.members.iter().filter(|(_, it)| it.is_child)
    }

    /// True if it has the name, columns, keys and children of another one, and still sends its key.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let form = |it: &PgAttribute| (it.sent.clone(), it.number, it.is_key);
        let sends_key = |it: &Self| it.members.values().all(|member| member.sends_key);
        (self.named, sends_key(self), &self.uniques)
            == (other.named, sends_key(other), &other.uniques)
            && self.children().map(|it| it.0).eq(other.children().map(|it| it.0))
            && self.whole.columns.iter().map(form).eq(other.whole.columns.iter().map(form))
    }

    /// What a position keeps, for a job that reads the columns which pass.
    pub(super) fn definition(&self, is_read: impl Fn(&str) -> bool) -> TableDefinition {
        let mut definition = self.whole.clone();
        definition.columns.retain(|it| it.is_key || is_read(&it.sent.name));
        definition
    }

    /// Says which partitions have gained or lost rows without a change, since `old`. Routine
    /// maintenance looks the same, so none of this stops the job. `earlier` may have the names of
    /// those that are gone.
    pub(super) async fn partition_differences(
        &self,
        connection: &mut PgConnection,
        old: &TableDefinition,
        earlier: &Self,
    ) -> Result<Vec<UnseenChange>> {
        let mut found = Vec::new();
        for HeapTable { oid, .. } in old.heaps.iter().filter(|it| self.whole.heap(it.oid).is_none())
        {
            let name = earlier.members.get(oid).map(|it| it.name.clone());
            found.push(lost_partition(
                &name.unwrap_or_else(|| format!("the one with the id {oid}")),
            ));
        }
        for HeapTable { oid, file } in self.whole.heaps.iter().filter(|it| it.oid != self.whole.oid)
        {
            let Some(MemberTable { name, was_attached, .. }) = self.members.get(oid) else {
                continue;
            };
            let before = old.heap(*oid).map(|it| it.file);
            if before.is_none() && *was_attached {
                let sql = format!("SELECT 1 WHERE pg_relation_size({oid}) > 0");
                found.extend(connection.query(&sql).await?.first().map(|_| {
                    UnseenChange::Doubtful(
                        format!("has a new partition: {name} was attached"),
                        ", and the job gets no inserts for its old rows",
                    )
                }));
            } else if before.unwrap_or(*oid) != *file {
                found.push(UnseenChange::Doubtful(
                    format!("has a partition with a new file: {name} was rewritten or truncated"),
                    "; if it was truncated, the job gets no deletes for its rows",
                ));
            }
        }
        Ok(found)
    }
}

/// For each of these tables that exists, a hash of the versions (`xmin`) of all rows from which
/// its [`TableCatalog`] and its place in a publication are read. This is one cheap query for all.
pub(super) async fn fingerprints(
    connection: &mut PgConnection,
    publication: &str,
    oids: impl Iterator<Item = u32>,
) -> Result<BTreeMap<u32, String>> {
    // The statistics of the catalog can be far off, and this plan must not depend on them.
    let sql = format!(
        "SET LOCAL jit = off; SET LOCAL enable_seqscan = off; \
         WITH RECURSIVE below (root, id, attached) AS ( \
           SELECT id, id, NULL FROM unnest('{{{}}}'::oid[]) id UNION ALL \
           SELECT root, inhrelid, i.xmin::text FROM pg_inherits i JOIN below ON inhparent = id) \
         SELECT root, sum(hashtextextended(concat_ws(' ', id, attached, c.xmin, \
           (SELECT xmin FROM pg_namespace WHERE oid = relnamespace), \
           CASE WHEN id = root AND relispartition THEN (SELECT string_agg(concat(u.xmin, ' ', \
             (SELECT xmin FROM pg_inherits WHERE inhrelid = relid)), ' ') \
             FROM pg_partition_ancestors(id) JOIN pg_class u ON u.oid = relid) END, \
           ARRAY(SELECT xmin FROM pg_index WHERE indrelid = id), \
           CASE WHEN id = root THEN concat( \
             ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = id AND attnum > 0), \
             ARRAY(SELECT xmin FROM pg_attrdef WHERE adrelid = id), \
             ARRAY(SELECT xmin FROM pg_class WHERE relname = c.relname)) END, \
           (SELECT sum(hashtext(xmin::text)) FROM pg_enum), \
           (SELECT sum(hashtext(m.xmin::text)) FROM pg_class r \
             JOIN pg_attribute m ON attrelid = r.oid WHERE r.relkind = 'c'), \
           (SELECT md5(concat(xmin, \
               ARRAY(SELECT oid FROM pg_publication_rel WHERE prpubid = p.oid), \
               ARRAY(SELECT oid FROM pg_publication_namespace WHERE pnpubid = p.oid))) \
             FROM pg_publication p WHERE pubname = {})), 0)) \
         FROM below JOIN pg_class c ON c.oid = id GROUP BY root",
        Vec::from_iter(oids.map(|oid| oid.to_string())).join(","),
        escape_literal(publication)
    );
    let parse = |row| columns(row).and_then(|[oid, hash]| Ok((number(&oid)?, hash)));
    connection.query(&sql).await?.into_iter().map(parse).collect()
}

pub(super) fn lost_partition(name: &str) -> UnseenChange {
    UnseenChange::Doubtful(
        format!("has lost a partition: {name} was detached or dropped"),
        ", and the job gets no deletes for its rows",
    )
}
