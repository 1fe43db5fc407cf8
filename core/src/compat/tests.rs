use alloc::string::ToString;

use super::*;

#[test]
fn a_reason_keeps_its_text_and_shows_its_kind() {
    for (message, kind, remedy) in [
        ("this may pass: no route", ReasonKind::Outage, None),
        ("this node cannot run processes now: no disk", ReasonKind::NodeNotReady, None),
        (ONLY_BY_RESTART, ReasonKind::NeedsRestart, None),
        (ENDED_MEANWHILE, ReasonKind::AppEnded, None),
        ("a record says this may pass: no", ReasonKind::Other, None),
        ("declare it, or start with --fresh", ReasonKind::Other, Some(Remedy::StartOver)),
        ("add --drop-state to discard it", ReasonKind::Other, Some(Remedy::DropState)),
    ] {
        let reason = Reason::parse(message);
        assert_eq!((reason.kind, reason.remedy), (kind, remedy), "{message}");
        assert_eq!(reason.to_string(), message);
    }
    assert_eq!(
        Reason::of_operator("a", "a: declare it, or start with --fresh").text,
        "declare it, or "
    );
}
