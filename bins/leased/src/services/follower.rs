//! Follows the services on which a group depends. It reads every signal, because a restart can follow a crash sooner
//! than a query could.

use super::state::{Phase, Service};
use crate::events::{GroupEvent, WatchedGroup};
use futures_util::StreamExt;
use hotspare_bus::systemd::ManagerProxy;
use hotspare_config::is_own_unit;
use hotspare_core::GroupId;
use hotspare_daemon::cgroup;
use hotspare_host::invocation::LastInvocation;
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::mpsc::{Sender, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use zbus::{OwnedVariant, Proxy};

const UNIT_INTERFACE: &str = "org.freedesktop.systemd1.Unit";

/// The properties of all interfaces of one unit.
struct Properties(HashMap<String, OwnedVariant>);

impl Properties {
    async fn proxy(manager: &ManagerProxy<'static>, unit: &str) -> zbus::Result<Proxy<'static>> {
        let path = manager.load_unit(unit).await?;
        let connection = manager.inner().connection();
        Proxy::new(
            connection,
            "org.freedesktop.systemd1",
            path,
            "org.freedesktop.DBus.Properties",
        )
        .await
    }

    async fn read(proxy: &Proxy<'_>) -> zbus::Result<Properties> {
        Ok(Properties(proxy.call("GetAll", &"").await?))
    }

    /// Returns a property, or an empty value if this type of unit lacks it.
    fn get<T: TryFrom<OwnedVariant> + Default>(&self, name: &str) -> T {
        self.0
            .get(name)
            .and_then(|value| T::try_from(value.try_clone().ok()?).ok())
            .unwrap_or_default()
    }

    fn last_invocation(&self) -> LastInvocation {
        let longest: u64 = self.get("RuntimeMaxUSec");
        LastInvocation {
            result: self.get("Result"),
            status: self.get("ExecMainStatus"),
            notifies: self.get::<String>("NotifyAccess") != "none",
            began: self.get("InactiveExitTimestampMonotonic"),
            entered: self.get("ActiveEnterTimestampMonotonic"),
            left: self.get("ActiveExitTimestampMonotonic"),
            exited: self.get("ExecMainExitTimestampMonotonic"),
            last_state_change: self.get("InactiveEnterTimestampMonotonic"),
            changed: self.get("StateChangeTimestampMonotonic"),
            longest: (longest != u64::MAX).then(|| Duration::from_micros(longest)),
        }
    }

    fn is_intended_exit(&self, last: &LastInvocation, came_up: bool) -> bool {
        match last.result.as_str() {
            // Without a main process, systemd cannot know how a daemon has ended.
            "success" => {
                self.get::<String>("Type") != "forking" || self.get::<u32>("ExecMainPID") != 0
            }
            "exec-condition" => true,
            "timeout" => came_up && last.longest.is_some(),
            "exit-code" => self
                .get::<(Vec<i32>, Vec<i32>)>("RestartForceExitStatus")
                .0
                .contains(&last.status),
            _ => false,
        }
    }

    fn service(&self, sockets: &[SocketAddr]) -> Service {
        let unit: String = self.get("Id");
        let state: String = self.get("SubState");
        let phase = match state.as_str() {
            "running" => Phase::Running,
            "exited" => Phase::Exited,
            "auto-restart" | "auto-restart-queued" => Phase::AwaitingRestart,
            "dead" | "failed" => Phase::Stopped,
            _ => Phase::InTransition,
        };

        let last = self.last_invocation();
        let came_up = last.entered > last.left
            || last.left >= self.get::<u64>("ExecMainStartTimestampMonotonic").max(1)
                && !state.starts_with("start");
        // A socket or path unit starts a failed service again. Any other failure has `OnFailure=`.
        let is_triggered = !self.get::<Vec<String>>("TriggeredBy").is_empty();
        let has_ended = phase == Phase::AwaitingRestart
            || state == "failed" && is_triggered && !last.was_stopped();
        let is_clean = self.is_intended_exit(&last, came_up);

        Service {
            invocation: self
                .get::<Vec<u8>>("InvocationID")
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            phase,
            crash: (has_ended && !is_clean).then(|| last.result.replace("success", "unknown")),
            came_up,
            remains_active: self.get("RemainAfterExit"),
            main_pid: self.get("MainPID"),
            cgroup: cgroup::slice_directory(&self.get::<String>("Slice")).join(&unit),
            sockets: sockets.to_vec(),
            active_since: Duration::from_micros(last.entered),
            start_timeout: Duration::from_micros(self.get("TimeoutStartUSec")),
            unit,
        }
    }
}

async fn query(manager: &ManagerProxy<'static>, unit: &str) -> zbus::Result<Properties> {
    Properties::read(&Properties::proxy(manager, unit).await?).await
}

/// Returns how the last invocation of `service` ended.
pub async fn last_invocation(
    manager: &ManagerProxy<'static>,
    service: &str,
) -> zbus::Result<LastInvocation> {
    Ok(query(manager, service).await?.last_invocation())
}

/// Finds the listed services and the members that the listed units need. The last listed one comes first. Jobs
/// and mere dependents are left out.
async fn find_services(
    manager: &ManagerProxy<'static>,
    item: &WatchedGroup,
) -> zbus::Result<Vec<Service>> {
    let mut members: BTreeSet<String> = crate::strays::dependencies(manager, item)
        .await?
        .into_iter()
        .collect();
    let listed = item
        .units
        .iter()
        .chain(&item.replica)
        .filter(|unit| !is_own_unit(unit));
    let mut pending: Vec<String> = listed.cloned().collect();
    let mut services = Vec::new();

    while let Some(unit) = pending.pop() {
        let properties = query(manager, &unit).await?;
        let needs: &[&str] = match unit.rsplit('.').next() {
            Some("target") => &["Requires", "BindsTo", "Wants", "Upholds"],
            Some("socket" | "path") => &["Triggers"],
            _ => &["Requires", "BindsTo"],
        };
        let needed = needs
            .iter()
            .flat_map(|name| properties.get::<Vec<String>>(name));
        pending.extend(needed.filter(|unit| members.remove(unit)));

        let is_job = properties.get::<String>("Type") == "oneshot"
            && !properties.get::<bool>("RemainAfterExit");
        if unit.ends_with(".service") && !is_job {
            services.push(properties.service(&activation_sockets(manager, &properties).await?));
        }
    }
    Ok(services)
}

async fn activation_sockets(
    manager: &ManagerProxy<'static>,
    service: &Properties,
) -> zbus::Result<Vec<SocketAddr>> {
    let mut sockets = Vec::new();
    for trigger in service.get::<Vec<String>>("TriggeredBy") {
        let listen: Vec<(String, String)> = query(manager, &trigger).await?.get("Listen");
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
    manager: ManagerProxy<'static>,
    service: Service,
    states: UnboundedSender<Service>,
) -> zbus::Result<()> {
    let proxy = Properties::proxy(&manager, &service.unit).await?;
    let mut signals = proxy.receive_signal("PropertiesChanged").await?;
    let mut properties = Properties::read(&proxy).await?;
    let _ = states.send(properties.service(&service.sockets));

    while let Some(signal) = signals.next().await {
        let (interface, changed, _): (String, HashMap<String, OwnedVariant>, Vec<String>) =
            signal.body().deserialize()?;
        properties.0.extend(changed);
        // systemd signals the service's interface first, so the state is consistent only now.
        if interface == UNIT_INTERFACE {
            let _ = states.send(properties.service(&service.sockets));
        }
    }
    Ok(())
}

/// Reports the group's services after each change, until the connection closes.
pub async fn follow(
    manager: ManagerProxy<'static>,
    item: WatchedGroup,
    changes: Sender<(GroupId, GroupEvent)>,
) -> zbus::Result<()> {
    let mut reloads = manager.receive_reloading().await?;
    loop {
        let mut services = find_services(&manager, &item).await?;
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
            let _ = changes
                .send((item.group, GroupEvent::Services(services.clone())))
                .await;
            tokio::select! {
                Some(new) = states.recv() => {
                    services.iter_mut().filter(|old| old.unit == new.unit).for_each(|old| old.clone_from(&new));
                }
                Some(ended) = followers.join_next() => return ended.unwrap_or(Ok(())),
                reload = reloads.next() => match reload {
                    Some(reload) if reload.args()?.active => {}
                    Some(_) => break,
                    None => return Ok(()),
                },
            }
        }
    }
}
