//! Another version of a part of an app. The rest runs on in the executors that there are.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, State};
use gear_core::control::AppStatus;
use gear_core::dag::part::going_on;
use gear_core::dag::{Graph, Kind, part};
use gear_core::host::process::{Answer, Command};
use serde_json::json;

use super::versions::Version;
use crate::cluster::api::apps::TAG;
use crate::cluster::api::http::errors::{Code, Problem};
use crate::cluster::api::http::extract::Forwarded;
use crate::cluster::api::types::Done;
use crate::cluster::api::{Api, Digest, REQUEST_TIME_MAX};
use crate::job::process::{Description, Streams};

/// What a version replaces that lets the rest of an app run on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewPart {
    /// The processors that are replaced, new or gone.
    pub(crate) processors: BTreeSet<String>,
    /// How many executors it needs for them.
    pub(crate) more: u32,
}

impl NewPart {
    /// What to know before a part of an app is replaced. `new` is the job of the new version.
    pub(crate) fn notes(&self, new: &Graph) -> Vec<String> {
        let on = going_on(new, &self.processors);
        let on: Vec<String> = on.into_iter().map(|uid| format!("`{uid}`")).collect();
        let on = format!(
            "these operators keep running with their state, unless they ask a service or \
             their streams change: {}; all others restart from the last epoch",
            on.join(", ")
        );
        let s = if self.more == 1 { "" } else { "s" };
        let more = format!(
            "the replaced operators need {} more executor{s}, until the whole app is restarted or \
             replaced",
            self.more
        );
        if self.more == 0 { vec![on] } else { vec![on, more] }
    }
}

/// What the binary of a version says of its job.
struct Job<'a> {
    description: &'a Description,
    graph: &'a Graph,
    streams: &'a Streams,
}

impl Job<'_> {
    /// The streams that a processor outside the part reads or writes: the type of the records, the
    /// writer, and the reader.
    fn shared(&self, part: &BTreeSet<String>) -> impl Iterator<Item = (&str, String, String)> {
        self.graph.edges.iter().filter_map(move |edge| {
            let reader = self.graph.processor(edge.to)?;
            let (from, to) = (self.graph.name_of(edge.from), reader.uid.clone());
            let record = &reader.inputs.get(edge.input as usize)?.record;
            (!part.contains(&from) || !part.contains(&to)).then_some((record.as_str(), from, to))
        })
    }
}

/// Why the processors outside the part could not run on as they are; none if they can.
fn hindrance(old: &Job<'_>, new: &Job<'_>, part: &BTreeSet<String>) -> Option<String> {
    let options = old.streams.options.iter();
    if let Some((option, _)) = options.clone().find(|(_, value)| *value == "at-most-once") {
        return Some(format!(
            "an app with {option} at-most-once can only be replaced as a whole: leave out --only"
        ));
    }
    if let Some((option, value)) =
        options.clone().find(|(option, value)| new.streams.options.get(*option) != Some(*value))
    {
        return Some(format!(
            "{option} applies to all tasks, and those that keep running have `{value}`: keep this \
             value, or leave out --only"
        ));
    }
    let differs = |record: &str| old.streams.records.get(record) != new.streams.records.get(record);
    let mut shared = old.shared(part).chain(new.shared(part));
    if let Some((record, from, to)) = shared.find(|(record, ..)| differs(record)) {
        return Some(format!(
            "the fields of `{record}` have changed, and `{from}` sends such records to `{to}`: add \
             both to --only, or leave out --only"
        ));
    }
    let mut rest = old.graph.processors.iter().filter(|it| !part.contains(&it.uid));
    rest.find_map(|it| {
        let (uid, [old, new]) = (&it.uid, [old.description, new.description]);
        let what = if old.states.get(uid) != new.states.get(uid) {
            "keeps state of another type"
        } else if it.kind == Kind::Sink && old.output.get(uid) != new.output.get(uid) {
            "writes to another place"
        } else {
            return None;
        };
        Some(format!("`{uid}` {what} in the new version: add it to --only, or leave out --only"))
    })
}

impl Api {
    /// The version that replaces only the processors with these operators.
    pub(super) async fn in_part(
        &self,
        app: &AppStatus,
        version: Version,
        only: &[String],
    ) -> Result<Version, Problem> {
        let refused = |what: String| Problem::new(Code::Refused, what);
        let before = self.describe_app(app).await?;
        let after = self.describe(version.digest, &version.arguments).await?;
        let streams = match Digest::from_bytes(&app.spec.binary) {
            Some(binary) => self.streams(binary, app.spec.job_arguments()).await,
            None => None,
        };
        let streams = streams.zip(self.streams(version.digest, &version.arguments).await);
        let graphs = before.graph.as_ref().zip(after.graph.as_ref());
        let knows = |job: &Description| job.wire.highest >= Command::LEAVE_SINCE;
        let known = graphs.zip(streams).filter(|_| knows(&before) && knows(&after));
        let Some(((old, new), (old_streams, new_streams))) = known else {
            let what = "one of the two versions can only be replaced as a whole, because it was \
                        built with an earlier version of Gear: leave out --only";
            return Err(refused(what.into()));
        };
        let replaced = app.spec.part().unwrap_or_default().processors;
        let processors =
            part(old, new, replaced, only).map_err(|error| refused(error.to_string()))?;
        let old = Job { description: &before, graph: old, streams: &old_streams };
        let new = Job { description: &after, graph: new, streams: &new_streams };
        if let Some(what) = hindrance(&old, &new, &processors) {
            return Err(refused(what));
        }
        // The new tasks can use as many threads as they could in the whole app.
        let replaced = new.graph.processors.iter().filter(|it| processors.contains(&it.uid));
        let tasks = replaced.map(|it| it.parallelism).max().unwrap_or_default();
        let part = Some(NewPart { processors, more: tasks.min(version.executors) });
        Ok(Version { part, ..version })
    }

    /// Asks the app master of an app to leave its executors to the next version.
    pub(super) async fn leave_executors(
        &self,
        app: &AppStatus,
        forwarded: Forwarded,
    ) -> Result<Done, Problem> {
        let (process, elsewhere) = self.app_master(app)?;
        if let Some(node) = elsewhere {
            let what = format!("the app master of {}", app.app);
            let path = format!("/api/v1/apps/{}/executors/leave", app.app.0);
            let body = json!({});
            let left = self.forward(node, &what, forwarded, &path, &body, REQUEST_TIME_MAX).await;
            return left.map_err(|problem: Problem| match problem.code {
                Code::NotFound | Code::NoSuchMethod => {
                    let what = format!(
                        "{node} runs an earlier version of Gear, which can only replace a whole \
                         app: upgrade all nodes first, or leave out --only"
                    );
                    Problem::new(Code::Refused, what)
                }
                _ => problem,
            });
        }
        match self.backend().command(process, Command::Leave).await {
            Answer::Done => Ok(Done { done: format!("{} leaves its executors", app.app) }),
            other => Err(Problem::of_answer(&other)),
        }
    }
}

/// Lets the executors of an app go on in the version that replaces it next. Nodes ask each other
/// for this when an update names a part of the app.
#[utoipa::path(post, path = "/apps/{app}/executors/leave", operation_id = "leave_executors",
    tag = TAG, params(("app" = String, Path)),
    responses((status = 200, body = Done), (status = "default", body = Problem)))]
pub(crate) async fn leave(
    State(api): State<Api>,
    Path(app): Path<String>,
    forwarded: Forwarded,
) -> Result<Json<Done>, Problem> {
    let app = api.app(&app).await?;
    api.leave_executors(&app, forwarded).await.map(Json)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::control::{Part, Request};
    use gear_core::dag::{Edge, Partitioner, Port, Processor};
    use gear_core::id::ProcessorId;

    use super::*;
    use crate::cluster::api::changes::versions::update;
    use crate::cluster::api::http::extract::{Idempotency, Json as Body};
    use crate::cluster::api::tests::double::{Double, api, description, keep_job, known_job};
    use crate::cluster::api::types::UpdateRequest;
    use crate::cluster::security::Access;

    #[tokio::test]
    async fn only_what_differs_is_replaced() {
        let double = Arc::new(Double::new(1));
        let api = api(&double, Access::everybody(), None);
        let binary = known_job(&api, &[]);
        double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
        keep_job(&api, binary, &["--fast"], &[("count", 2)]);
        keep_job(&api, binary, &["--alarm"], &[("count", 2), ("alarm", 3)]);
        let ask = async |only: &str| {
            let arguments = Some(vec!["--alarm".to_owned()]);
            let only = vec![only.to_owned()];
            let request = Body(UpdateRequest { arguments, only, ..UpdateRequest::default() });
            let (app, key) = (Path("words".to_owned()), Idempotency(None));
            let done = update(State(api.clone()), app, Forwarded(false), key, request).await;
            done.map(|it| it.0.app).map_err(|it| it.detail)
        };
        let earlier = ask("alarm").await.expect_err("nothing is known of its records");
        assert!(earlier.contains("an earlier version of Gear: leave out --only"), "{earlier}");
        for argument in ["--fast", "--alarm"] {
            let key = (binary, vec![argument.to_owned()]);
            api.0.describer.keep_streams(key, Streams::default());
        }
        let other = ask("count").await.expect_err("the alarm is new");
        assert!(other.contains("also differ in alarm"), "{other}");
        assert_eq!(ask("alarm").await, Ok(3));
        let asked = double.asked.lock().expect("not poisoned");
        let Some((_, Request::Update { spec, .. })) = asked.last() else { panic!("{asked:?}") };
        // The app has one executor, and gets one more.
        let part = Part { processors: ["alarm".to_owned()].into(), executors: 1 };
        assert_eq!((spec.part(), spec.executors), (Some(part), 2));
        assert_eq!(spec.job_arguments(), ["--alarm"]);
    }

    /// lines -> count -> out
    fn graph() -> Graph {
        let port = |record: &str| Port { name: "in".into(), record: record.into() };
        let processor = |uid: &str, kind, inputs| Processor {
            uid: uid.into(),
            kind,
            operators: vec![uid.into()],
            parallelism: 1,
            inputs,
            outputs: Vec::new(),
        };
        let edge = |from, to| {
            let (from, to) = (ProcessorId(from), ProcessorId(to));
            let partitioner = Partitioner::Forward;
            Edge { from, output: 0, to, input: 0, partitioner, timed: false }
        };
        let processors = vec![
            processor("lines", Kind::Source, vec![]),
            processor("count", Kind::Operator, vec![port("Line")]),
            processor("out", Kind::Sink, vec![port("Count")]),
        ];
        Graph { processors, edges: vec![edge(0, 1), edge(1, 2)], ..Graph::default() }
    }

    /// Why the rest cannot run on if this part is replaced, and `change` is the difference.
    fn hinders(part: &str, change: impl Fn(&mut Description, &mut Streams)) -> String {
        let options = [("--on-bad-record".to_owned(), "keep".to_owned())].into();
        let known = Streams { options, ..Streams::default() };
        let (graph, before) = (graph(), description());
        let (mut after, mut streams) = (description(), known.clone());
        change(&mut after, &mut streams);
        let old = Job { description: &before, graph: &graph, streams: &known };
        let new = Job { description: &after, graph: &graph, streams: &streams };
        let part = part.split(',').map(str::to_owned).collect();
        hindrance(&old, &new, &part).unwrap_or_default()
    }

    #[test]
    fn the_rest_has_to_fit_the_new_part() {
        assert_eq!(hinders("out", |_, _| {}), "");
        let record = |name: &'static str| {
            move |_: &mut Description, streams: &mut Streams| {
                streams.records.insert(name.to_owned(), ["u64,".to_owned()].into());
            }
        };
        let what = hinders("out", record("Count"));
        assert!(what.contains("`count` sends such records to `out`"), "{what}");
        assert_eq!(hinders("count,out", record("Count")), "", "both ends are new");
        let what = hinders("out", |_, streams| {
            streams.options.insert("--on-bad-record".into(), "fail".into());
        });
        assert!(what.contains("--on-bad-record applies to all tasks"), "{what}");
        let what = hinders("out", |after, _| drop(after.states.insert("count".into(), vec![1])));
        assert!(what.contains("`count` keeps state of another type"), "{what}");
        let what = hinders("count", |after, _| drop(after.output.insert("out".into(), "b".into())));
        assert!(what.contains("`out` writes to another place"), "{what}");
    }
}
