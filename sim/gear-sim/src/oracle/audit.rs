//! The audit of the channels finds no difference: no frame is missing, and both ends of a channel
//! have counted and hashed the same records in each epoch.

use gear_core::protocol::link::LinkFigures;

/// Judges the counts of a link.
///
/// # Errors
/// The rule that is broken.
pub fn judge(figures: &LinkFigures) -> Result<(), String> {
    let LinkFigures { gaps, failed, checked, .. } = figures;
    if *gaps > 0 {
        return Err(format!("audit: {gaps} gaps in what arrived on a link"));
    }
    if *failed > 0 {
        return Err(format!("audit: {failed} of {checked} epochs differ between channel ends"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_differences_are_seen() {
        let good = LinkFigures { checked: 9, duplicates: 3, repeated: 4, ..LinkFigures::default() };
        judge(&good).unwrap();
        assert!(judge(&LinkFigures { gaps: 1, ..good }).is_err());
        assert!(judge(&LinkFigures { failed: 1, ..good }).is_err());
    }
}
