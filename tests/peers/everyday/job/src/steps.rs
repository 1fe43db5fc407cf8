//! What the jobs do with their views, whatever the source.

/// Sums up the views and bytes of each page and minute. It is a macro, because each source gives a
/// stream of another type.
macro_rules! per_minute {
    ($views:expr, $key_by:ident($key:expr)) => {
        $views
            .timed("time", Watermarks::bounded(seconds(5)), |view| view.at)
            .$key_by($key)
            .window(Tumbling::of(minutes(1)))
            .fold("per-minute", (0_u64, 0_u64), |(views, bytes): &mut (u64, u64), view| {
                *views += 1;
                *bytes += view.bytes;
            })
    };
}

/// Writes the sums of each page and minute as lines.
macro_rules! write_lines {
    ($sums:expr, $output:expr) => {{
        $sums
            .map("line", |(page, window, (views, bytes))| {
                format!("{},{page},{views},{bytes}", window.start.as_seconds())
            })
            .sink("counts", files::lines_sink::<String>($output));
    }};
}

/// Writes the views that succeeded as JSON.
macro_rules! filter {
    ($views:expr, $output:expr) => {{
        $views.filter("succeeded", |view| view.status < 400).sink("out", files::json($output));
    }};
}
