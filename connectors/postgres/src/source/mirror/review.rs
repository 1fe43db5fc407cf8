//! The dry run of a mirror: what it would copy, and what the database needs for that.

use std::collections::BTreeSet;

use gear_core::common::escape::one_line;

use super::discovery::{Discovery, FoundColumn};
use super::{MirrorSource, TableListing};
use crate::Database;
use crate::error::Result;
use crate::source::advice::VERSION_WITH_GENERATED;
use crate::source::publication::Publication;
use crate::source::server;

/// A script for `psql`: the statements to run, one a line, and all else as comments.
pub(super) async fn script(database: &Database, settings: &MirrorSource) -> Result<Vec<String>> {
    let (connection, version) = &mut server::log_in(database, &settings.slot).await?;
    let publication = &Publication::find(connection, &settings.publication).await?;
    let published = TableListing::published(connection, &settings.publication).await?;
    let publishable = TableListing::publishable(connection).await?;
    let (version, texts, warnings) = (*version, &BTreeSet::new(), Vec::new());
    let mut discovery = Discovery { settings, connection, publication, version, texts, warnings };
    let statements = discovery.missing_statements(&published).await?;

    let mirrored =
        discovery.unskipped(if publication.is_empty { &publishable } else { &published })?;
    let mut others = discovery.unskipped(&publishable)?;
    others.retain(|table| mirrored.iter().all(|it| it.name != table.name));
    let mut additions = Vec::new();
    for table in &others {
        additions.extend(discovery.adding(table).await?.iter().map(|it| comment(format!("{it};"))));
    }

    let sends_generated =
        publication.sends_generated || publication.is_empty && version >= VERSION_WITH_GENERATED;
    let planned = &Publication { sends_generated, ..publication.clone() };
    let mut discovery = Discovery { publication: planned, ..discovery };
    let mut lines = vec![comment(format!("Tables to mirror: {}", mirrored.len()))];
    for table in &mirrored {
        let columns = discovery.planned_columns(table).await?;
        let has_key = columns.iter().any(|it| it.place_in_key.is_some());
        lines.push(comment(format!("{}{}", table.name, if has_key { "" } else { ", no key" })));
        lines.extend(columns.iter().map(|it| comment(format!("  {}", describe(it)))));
    }
    lines.extend(discovery.warnings.iter().map(|it| comment(format!("Warning: {it}"))));
    if !additions.is_empty() {
        lines.push(comment("To mirror a further table, run its statements in this order:"));
        lines.extend(additions);
    }
    lines.push(comment(format!("Statements that the database needs: {}", statements.len())));
    lines.extend(statements.into_iter().map(|it| match it.contains(char::is_control) {
        false => format!("{it};"),
        true => comment(format!("A name has a control character, so run this by hand: {it};")),
    }));
    Ok(lines)
}

/// A name with a line break must not end its comment.
fn comment(text: impl AsRef<str>) -> String {
    format!("-- {}", one_line(text.as_ref()))
}

fn describe(FoundColumn { sent, kind, is_list, place_in_key, .. }: &FoundColumn) -> String {
    let kind = if *is_list { format!("list<{kind}>") } else { kind.to_string() };
    format!("{}: {kind}{}", sent.name, if place_in_key.is_some() { ", key" } else { "" })
}
