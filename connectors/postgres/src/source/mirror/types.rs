//! Which type of Iceberg a column of PostgreSQL gets.

use std::collections::BTreeMap;

use gear_connectors::internal::mirror::PrimitiveType;

use crate::connection::{PgConnection, columns};
use crate::error::Result;
use crate::source::columns::SentColumn;
use crate::table::number;

/// The most digits of a decimal in Iceberg.
const PRECISION_MAX: i32 = 38;

/// A type that is made of another one.
#[derive(Clone, Copy)]
enum DerivedType {
    Domain { base: u32, modifier: i32 },
    Array { element: u32 },
}

/// The domains and arrays among some types, and among those that they are made of.
pub(super) struct TypeCatalog(BTreeMap<u32, DerivedType>);

impl TypeCatalog {
    /// The arrays of `box`, and types such as `int2vector`, have another syntax, and stay texts.
    pub(super) async fn read(
        connection: &mut PgConnection,
        oids: impl Iterator<Item = u32>,
    ) -> Result<Self> {
        let sql = format!(
            "WITH RECURSIVE used (id) AS (SELECT unnest('{{{}}}'::oid[]) UNION \
               SELECT greatest(typbasetype, CASE WHEN typtype <> 'd' THEN typelem END) \
               FROM used JOIN pg_type ON oid = id) \
             SELECT id, typbasetype, typtypmod, typelem FROM used JOIN pg_type ON oid = id \
             WHERE typtype = 'd' OR typinput = 'array_in'::regproc AND typdelim = ','",
            Vec::from_iter(oids.map(|it| it.to_string())).join(",")
        );
        let parse = |row| {
            let [oid, base, modifier, element] = columns(row)?;
            let derived = match number(&base)? {
                0 => DerivedType::Array { element: number(&element)? },
                base => DerivedType::Domain { base, modifier: number(&modifier)? },
            };
            Ok((number(&oid)?, derived))
        };
        connection.query(&sql).await?.into_iter().map(parse).collect::<Result<_>>().map(Self)
    }

    /// The type of a column, with true for a list. Floats and lists cannot be a key in Iceberg.
    pub(super) fn kind_of(&self, column: &SentColumn, is_key: bool) -> (PrimitiveType, bool) {
        let (mut oid, mut modifier, mut is_list) = (column.type_oid, column.modifier, false);
        while let Some(derived) = self.0.get(&oid) {
            match *derived {
                DerivedType::Domain { base, modifier: own } => (oid, modifier) = (base, own),
                DerivedType::Array { .. } if is_list => break,
                DerivedType::Array { element } => (oid, is_list) = (element, true),
            }
        }
        match primitive(oid, modifier) {
            kind if is_key
                && (is_list || matches!(kind, PrimitiveType::Float | PrimitiveType::Double)) =>
            {
                (PrimitiveType::String, false)
            }
            kind => (kind, is_list),
        }
    }
}

/// The ids of built-in types never change.
fn primitive(oid: u32, modifier: i32) -> PrimitiveType {
    // The modifier of a `numeric` is 4 more than its precision and scale. A negative scale has its
    // highest bit set.
    let (precision, scale) = ((modifier - 4) >> 16, (modifier - 4) & 0x7ff);
    match oid {
        16 => PrimitiveType::Boolean,
        17 => PrimitiveType::Binary,
        21 | 23 => PrimitiveType::Int,
        20 => PrimitiveType::Long,
        700 => PrimitiveType::Float,
        701 => PrimitiveType::Double,
        1_082 => PrimitiveType::Date,
        1_114 => PrimitiveType::Timestamp,
        1_184 => PrimitiveType::Timestamptz,
        1_700 if (1..=PRECISION_MAX).contains(&precision) && scale <= precision => {
            PrimitiveType::Decimal { precision: precision as u8, scale: scale as u8 }
        }
        2_950 => PrimitiveType::Uuid,
        _ => PrimitiveType::String,
    }
}
