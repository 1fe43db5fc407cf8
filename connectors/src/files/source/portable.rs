//! The file source has identities of its own, which `follow::identity` describes. Other sources
//! share its driver, and must continue seeing those that they have stored.

use gear_core::api::Files;
use gear_core::api::source::SourceContext;

/// Calls a function while the driver gives portable identities.
pub(super) fn with_files<R>(files: &mut dyn Files, call: impl FnOnce(&mut dyn Files) -> R) -> R {
    let before = files.set_portable_identities(true);
    let chosen = Chosen { files, before };
    call(&mut *chosen.files)
}

/// The same for a context.
pub(super) fn with_context<R>(
    cx: &mut SourceContext<'_>,
    call: impl FnOnce(&mut SourceContext<'_>) -> R,
) -> R {
    let (now, wall) = (cx.now, cx.wall);
    with_files(cx.files, |files| call(&mut SourceContext { now, wall, files }))
}

/// Restores the choice of identities, also after a panic.
struct Chosen<'a> {
    files: &'a mut dyn Files,
    before: bool,
}

impl Drop for Chosen<'_> {
    fn drop(&mut self) {
        self.files.set_portable_identities(self.before);
    }
}
