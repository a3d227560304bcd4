//! Follows the services on which a group depends. It reads every signal, because a restart can follow a crash sooner
//! than a query could.

use super::space::SpaceCheck;
use super::subscription::{Change, Manager, Subscription};
use super::{Outcome, Watched, WatchedGroup};
use crate::events::GroupEvent;
use crate::services::state::{Phase, Service};
use futures_util::StreamExt;
use hotspare_bus::Unit;
use hotspare_config::is_own_unit;
use hotspare_daemon::cgroup;
use hotspare_os::invocation::LastInvocation;
use nix::errno::Errno;
use nix::time::ClockId;
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use zbus::{OwnedVariant, Proxy};

pub const UNIT_INTERFACE: &str = "org.freedesktop.systemd1.Unit";
/// The time to begin serving for an active unit whose start command has no timeout.
const UNLIMITED_START: Duration = Duration::from_secs(300);
/// How often the primary checks whether the group's storage is full.
const SPACE_INTERVAL: Duration = Duration::from_secs(10);

pub type PropertiesChanged = (String, HashMap<String, OwnedVariant>, Vec<String>);

pub async fn proxy(manager: &Manager, unit: &str) -> Outcome<Proxy<'static>> {
    let path = manager.load_unit(unit).await?;
    let connection = manager.inner().connection();
    Ok(Proxy::new(
        connection,
        "org.freedesktop.systemd1",
        path,
        "org.freedesktop.DBus.Properties",
    )
    .await?)
}

async fn read(proxy: &Proxy<'_>) -> Outcome<Unit> {
    Ok(Unit(proxy.call("GetAll", &"").await?))
}

fn is_intended_exit(properties: &Unit, last: &LastInvocation, came_up: bool) -> bool {
    match last.result.as_str() {
        // Without a main process, systemd cannot know how a daemon has ended.
        "success" => {
            properties.get("Type") != "forking" || properties.value::<u32>("ExecMainPID") != 0
        }
        "exec-condition" => true,
        "timeout" => came_up && last.longest.is_some(),
        "exit-code" => properties
            .value::<(Vec<i32>, Vec<i32>)>("RestartForceExitStatus")
            .0
            .contains(&last.status),
        _ => false,
    }
}

/// Returns whether [`describe`] needs a property. A service has several hundred.
fn is_described(key: &str) -> bool {
    const KEYS: &str = "ExecMainPID ExecMainStatus Id InvocationID MainPID NotifyAccess \
        RemainAfterExit RestartForceExitStatus Result RuntimeMaxUSec Slice SubState \
        TimeoutStartUSec TriggeredBy Type NRestarts OnFailure StatusErrno StatusText Wants";
    key.ends_with("TimestampMonotonic") || KEYS.split(' ').any(|it| it == key)
}

/// Converts one of systemd's monotonic timestamps.
fn instant(micros: u64) -> Option<Instant> {
    let now = Duration::from(
        ClockId::CLOCK_MONOTONIC
            .now()
            .expect("Linux has this clock"),
    );
    (micros > 0).then(|| Instant::now() - now.saturating_sub(Duration::from_micros(micros)))
}

/// Returns the state that follows `before`.
fn describe(properties: &Unit, before: &Service) -> Service {
    let unit: String = properties.value("Id");
    let state = properties.get("SubState");
    let phase = match state {
        "running" => Phase::Running,
        "exited" => Phase::Exited,
        _ if state.contains("auto-restart") => Phase::AwaitingRestart,
        "dead" | "failed" => Phase::Stopped,
        _ => Phase::InTransition,
    };

    let last = properties.last_invocation();
    let came_up = last.entered > last.left
        || last.left
            >= properties
                .value::<u64>("ExecMainStartTimestampMonotonic")
                .max(1)
            && !state.starts_with("start");
    // A socket or path unit starts a failed service again. Any other failure has `OnFailure=`.
    let is_triggered = !properties.list(&["TriggeredBy"]).is_empty();
    let has_ended =
        phase == Phase::AwaitingRestart || state == "failed" && is_triggered && !last.was_stopped();
    let is_clean = is_intended_exit(properties, &last, came_up);
    let has_failed = state == "failed" && !last.was_stopped();
    let handlers = properties.list(&["OnFailure"]);
    let is_essential = handlers.iter().any(|it| it.starts_with("hotspare-giveup@"));
    let has_exited = !properties.flag("RemainAfterExit") && (1..=last.left).contains(&last.exited);
    // An unlisted service may exit when it is idle or done.
    let has_finished = !before.is_listed && (is_triggered || has_exited);
    let is_waited_for = !matches!(properties.get("Type"), "simple" | "exec");
    let errno = properties.value("StatusErrno");
    let changed: u64 = properties.value("StateChangeTimestampMonotonic");

    Service {
        invocation: properties.invocation_id(),
        phase,
        crash: (has_ended && !is_clean).then(|| last.result.replace("success", "unknown")),
        came_up,
        remains_active: properties.value("RemainAfterExit"),
        is_forking: properties.get("Type") == "forking",
        main_pid: properties.value("MainPID"),
        cgroup: cgroup::slice_directory(properties.get("Slice")).join(&unit),
        sockets: before.sockets.clone(),
        is_listed: before.is_listed,
        is_known_server: false,
        started: instant(last.began),
        requested: instant(properties.value("ConditionTimestampMonotonic")),
        wants: properties.list(&["Wants"]),
        entered: instant(last.entered),
        left: instant(last.left),
        reloaded: if phase == Phase::Running && changed > last.entered {
            instant(changed)
        } else {
            None
        },
        start_timeout: properties
            .duration("TimeoutStartUSec")
            .unwrap_or(if is_waited_for {
                UNLIMITED_START
            } else {
                Duration::MAX
            }),
        is_recurring: if has_ended {
            is_clean
        } else {
            before.is_recurring
        } && properties.value::<u32>("NRestarts") > 0,
        was_stopped: phase == Phase::Stopped
            && !has_failed
            && !has_finished
            && last.left > last.began,
        has_exited,
        failure: (has_failed && is_essential).then(|| last.result.clone()),
        needs: before.needs.clone(),
        error: (errno != 0).then(|| (Errno::from_raw(errno), properties.value("StatusText"))),
        unit,
    }
}

/// Reads the properties of all interfaces of a unit.
pub async fn query(manager: &Manager, unit: &str) -> Outcome<Unit> {
    read(&proxy(manager, unit).await?).await
}

/// Finds the probes, the listed services and the members that they need. The last listed one comes first. Jobs
/// and mere dependents are left out, and so are the additions that have not worked yet.
async fn find_services(manager: &Manager, group: &WatchedGroup) -> Outcome<Vec<Service>> {
    let on_trial = hotspare_ipc::deployment::on_trial(&group.config.name);
    let mut members: BTreeSet<String> = super::strays::dependencies(manager, group)
        .await?
        .into_iter()
        .filter(|unit| !on_trial.contains(unit))
        .collect();
    let listed = group
        .units
        .iter()
        .chain(group.config.replica.as_ref().map(|replica| &replica.unit))
        .filter(|unit| !is_own_unit(unit));
    let probes = (0..group.config.probes.len()).map(|n| group.config.probe_unit(n));
    let mut pending: Vec<String> = listed.cloned().chain(probes).collect();
    let mut services = Vec::new();

    while let Some(unit) = pending.pop() {
        let properties = query(manager, &unit).await?;
        let needs: &[&str] = match unit.rsplit('.').next() {
            Some("target") => &["Requires", "BindsTo", "Wants", "Upholds"],
            Some("socket" | "path") => &["Triggers"],
            _ => &["Requires", "BindsTo"],
        };
        pending.extend(
            properties
                .list(needs)
                .into_iter()
                .filter(|unit| members.remove(unit)),
        );

        let is_job = properties.get("Type") == "oneshot" && !properties.flag("RemainAfterExit");
        if unit.ends_with(".service") && !is_job {
            let fixed = Service {
                sockets: activation_sockets(manager, &properties).await?,
                is_listed: group.units.contains(&unit),
                needs: needed_units(manager, &properties).await?,
                ..Service::default()
            };
            services.push(describe(&properties, &fixed));
        }
    }
    Ok(services)
}

/// Lists the units with which `service` stops, including those that it requires through a target.
async fn needed_units(manager: &Manager, service: &Unit) -> Outcome<Vec<String>> {
    let mut pending = service.list(&["Requires", "BindsTo"]);
    let mut found = BTreeSet::new();
    while let Some(unit) = pending.pop() {
        if found.insert(unit.clone()) && unit.ends_with(".target") {
            pending.extend(query(manager, &unit).await?.list(&["Requires", "BindsTo"]));
        }
    }
    found.extend(service.list(&["PartOf"]));
    found.remove(service.get("Id"));
    Ok(Vec::from_iter(found))
}

async fn activation_sockets(manager: &Manager, service: &Unit) -> Outcome<Vec<SocketAddr>> {
    let mut sockets = Vec::new();
    for trigger in service.list(&["TriggeredBy"]) {
        let listen: Vec<(String, String)> = query(manager, &trigger).await?.value("Listen");
        sockets.extend(
            listen
                .iter()
                .filter_map(|(_, address)| address.parse::<SocketAddr>().ok()),
        );
    }
    Ok(sockets)
}

/// Sends each state of one service. It must never wait for the receiver, because unread signals block the connection.
async fn follow_service(
    manager: Manager,
    mut service: Service,
    states: UnboundedSender<Service>,
) -> Outcome {
    let proxy = proxy(&manager, &service.unit).await?;
    let mut signals = proxy.receive_signal("PropertiesChanged").await?;
    let mut properties = read(&proxy).await?;
    properties.0.retain(|key, _| is_described(key));
    service = describe(&properties, &service);
    let _ = states.send(service.clone());

    while let Some(signal) = signals.next().await {
        let (interface, changed, _): PropertiesChanged = signal.body().deserialize()?;
        properties.0.extend(changed);
        // systemd signals the service's interface first, so the state is consistent only now.
        if interface == UNIT_INTERFACE {
            service = describe(&properties, &service);
            let _ = states.send(service.clone());
        }
    }
    Ok(())
}

/// Reports the group's services after each change, until the connection closes.
pub async fn observe(manager: Manager, group: Watched) -> Outcome {
    let mut subscription = Subscription::new(&manager).await?;
    let has_mounts = group.config.mounts().next().is_some();
    let mut space = SpaceCheck::default();
    loop {
        let mut services = find_services(&manager, &group).await?;
        let (sender, mut states) = unbounded_channel();
        let mut followers = JoinSet::new();
        for service in &services {
            followers.spawn(follow_service(
                manager.clone(),
                service.clone(),
                sender.clone(),
            ));
        }

        loop {
            group.report(GroupEvent::Services(services.clone())).await?;
            let is_running = services.iter().any(Service::is_active);
            tokio::select! {
                () = super::next_poll(SPACE_INTERVAL), if has_mounts && is_running => {
                    group.report(GroupEvent::FullMount(space.find_full(&group.config).await)).await?;
                }
                Some(new) = states.recv() => {
                    if has_mounts && (new.crash.is_some() || new.failure.is_some() || new.error.is_some()) {
                        group.report(GroupEvent::FullMount(space.find_full(&group.config).await)).await?;
                    }
                    services.iter_mut().filter(|old| old.unit == new.unit).for_each(|old| old.clone_from(&new));
                }
                Some(ended) = followers.join_next() => return ended.unwrap_or(Ok(())),
                change = subscription.next() => if matches!(change?, Change::Reloaded) {
                    break;
                },
            }
        }
    }
}
