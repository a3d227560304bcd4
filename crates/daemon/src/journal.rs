//! Structured journal records. A hung journald must never stall a decision, so records pass through a bounded queue to
//! a writer thread. Overflowing records are dropped.

use std::fmt::Debug;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

pub use libsystemd::logging::Priority;
use tracing::Level;
use tracing::field::Field;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer};

/// The capacity of the record queue.
const QUEUE_MAX: usize = 512;
/// How long an exiting program waits for queued records.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(300);

/// One journal entry.
struct Record {
    priority: Priority,
    message: String,
    fields: Vec<(String, String)>,
}

/// A request to the thread that writes to the journal.
enum WriterRequest {
    Write(Record),
    /// Acknowledged once all earlier records are written.
    Flush(SyncSender<()>),
}

static QUEUE: OnceLock<SyncSender<WriterRequest>> = OnceLock::new();
static ORIGIN: OnceLock<Vec<(&str, String)>> = OnceLock::new();

/// Sets up logging: the journal under systemd, standard error elsewhere. `HOTSPARE_LOG=debug` shows more.
pub fn init() {
    install(JournalLayer(|record| write_out(&record)));
}

/// Like [`init`], but `tracing` events also pass through the queue.
pub fn init_nonblocking() {
    queue();
    install(JournalLayer(enqueue));
}

fn install(journal: JournalLayer) {
    use tracing_subscriber::prelude::*;
    let filter = log_filter(&std::env::var("HOTSPARE_LOG").unwrap_or_default());
    let registry = tracing_subscriber::registry().with(filter);
    if under_systemd() {
        registry.with(journal).init();
    } else {
        let terminal = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
        registry.with(terminal.without_time()).init();
    }
}

/// Converts `tracing` events to records.
struct JournalLayer(fn(Record));

impl<S: tracing::Subscriber> Layer<S> for JournalLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let source = event.metadata();
        let priority = match *source.level() {
            Level::ERROR => Priority::Error,
            Level::WARN => Priority::Warning,
            Level::INFO => Priority::Notice,
            Level::DEBUG => Priority::Info,
            Level::TRACE => Priority::Debug,
        };

        let mut message = String::new();
        let mut fields = vec![("TARGET".into(), source.target().into())];
        fields.extend(source.file().map(|it| ("CODE_FILE".into(), it.into())));
        fields.extend(source.line().map(|it| ("CODE_LINE".into(), it.to_string())));
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => message = format!("{value:?}"),
            name => fields.push((name.to_uppercase(), format!("{value:?}"))),
        });
        self.0(Record {
            priority,
            message,
            fields,
        });
    }
}

/// `EnvFilter` would link a regular expression engine, whose tables cost every daemon 150 kB of private memory.
fn log_filter(directives: &str) -> Targets {
    let parsed = directives.parse().ok().filter(|_| !directives.is_empty());
    parsed.unwrap_or_else(|| Targets::new().with_default(Level::INFO))
}

fn under_systemd() -> bool {
    std::env::var_os("JOURNAL_STREAM").is_some()
}

fn queue() -> &'static SyncSender<WriterRequest> {
    QUEUE.get_or_init(|| {
        let (sender, receiver) = sync_channel::<WriterRequest>(QUEUE_MAX);
        let write = move || {
            for work in receiver {
                match work {
                    WriterRequest::Write(record) => write_out(&record),
                    WriterRequest::Flush(done) => drop(done.try_send(())),
                }
            }
        };
        std::thread::Builder::new()
            .name("journal".into())
            .stack_size(128 << 10) // each gate locks all of it into memory
            .spawn(write)
            .expect("a thread can be started");
        sender
    })
}

fn write_out(record: &Record) {
    if under_systemd() {
        let origin = ORIGIN
            .get_or_init(origin)
            .iter()
            .map(|(key, value)| (*key, value.as_str()));
        let fields = record
            .fields
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()));
        let _ = libsystemd::logging::journal_send(
            record.priority,
            &record.message,
            origin.chain(fields),
        );
    } else {
        say_error!("{}", record.message);
    }
}

/// Returns the fields that identify this program and its unit. journald looks them up asynchronously and fails if the
/// process has exited, so `journalctl -u UNIT` would miss the last record. It also matches `OBJECT_SYSTEMD_UNIT=` from
/// root.
fn origin() -> Vec<(&'static str, String)> {
    let program = std::env::args()
        .next()
        .and_then(|path| path.rsplit('/').next().map(str::to_owned));
    let unit = std::fs::read_to_string("/proc/self/cgroup")
        .ok()
        .and_then(|text| unit_of(&text).map(str::to_owned));
    let fields = [
        ("SYSLOG_IDENTIFIER", program),
        ("OBJECT_SYSTEMD_UNIT", unit),
    ];
    fields
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}

/// Extracts the service name from the contents of `/proc/PID/cgroup` (cgroups(7)).
fn unit_of(cgroup: &str) -> Option<&str> {
    let path = cgroup.lines().find_map(|line| line.strip_prefix("0::"))?;
    path.split('/').find(|part| part.ends_with(".service"))
}

/// Writes a record synchronously, even outside a unit, so that operator actions are logged too.
pub fn record_operator_action(
    id: &str,
    priority: Priority,
    message: String,
    fields: &[(&str, String)],
) -> Result<(), libsystemd::errors::SdError> {
    let record = build_record(id, priority, message, fields);
    let fields = record
        .fields
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()));
    libsystemd::logging::journal_send(record.priority, &record.message, fields)
}

fn build_record(
    id: &str,
    priority: Priority,
    message: String,
    fields: &[(&str, String)],
) -> Record {
    assert_eq!(id.len(), 32, "a message id has 32 digits");
    let mut all = vec![("MESSAGE_ID".to_owned(), id.to_owned())];
    all.extend(
        fields
            .iter()
            .map(|(key, value)| (format!("HOTSPARE_{key}"), value.clone())),
    );
    Record {
        priority,
        message,
        fields: all,
    }
}

/// Writes one record without waiting. `fields` get the prefix `HOTSPARE_`.
pub fn record(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    enqueue(build_record(id, priority, message, fields));
}

fn enqueue(record: Record) {
    let _ = queue().try_send(WriterRequest::Write(record));
}

/// Waits briefly for queued records to be written. Called on exit, because the last record is often the most important.
pub fn flush() {
    let Some(queue) = QUEUE.get() else { return };
    let (done, wait) = sync_channel(1);
    if queue.try_send(WriterRequest::Flush(done)).is_ok() {
        let _ = wait.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// Writes a record synchronously, for programs that are about to exit.
pub fn record_now(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    write_out(&build_record(id, priority, message, fields));
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    #[test]
    fn the_log_level_is_info_unless_a_valid_directive_changes_it() {
        for directives in ["", "zbus=loud"] {
            let filter = super::log_filter(directives);
            assert!(
                filter.would_enable("zbus", &Level::INFO)
                    && !filter.would_enable("zbus", &Level::DEBUG),
                "{directives}"
            );
        }
        let filter = super::log_filter("debug,zbus=warn");
        assert!(
            filter.would_enable("hotspare_leased", &Level::DEBUG)
                && !filter.would_enable("zbus", &Level::INFO)
        );
    }

    #[test]
    fn field_names_are_stable() {
        let id = crate::message_id::ARBITER_READY;
        let record = super::build_record(
            id,
            super::Priority::Info,
            "a".into(),
            &[("GROUP", "default".into())],
        );
        let fields = [("MESSAGE_ID", id), ("HOTSPARE_GROUP", "default")];
        assert_eq!(
            record.fields,
            fields.map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
    }

    #[test]
    fn the_service_name_is_extracted_from_the_cgroup() {
        let of = super::unit_of;
        assert_eq!(
            of("0::/system.slice/cluster-lease.service\n"),
            Some("cluster-lease.service")
        );
        assert_eq!(
            of("1:name=x:/a\n0::/system.slice/system-x.slice/x@a.service/sub\n"),
            Some("x@a.service")
        );
        assert_eq!(of("0::/user.slice/user-0.slice/session-1.scope\n"), None);
        assert_eq!(of(""), None);
    }
}
