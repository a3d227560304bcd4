//! Finds the other units and the data of an application, from what the running machine shows.

use super::databases::{is_database, running_services, sockets};
use super::files::{FILES_MAX, Survey, add_roots};
use super::hints::{self, Hints};
use super::learned::search_data;
use super::{choice, load, places, preview, versions};
use hotspare_address::servers::{self, Endpoint, Server};
use hotspare_bus::Unit;
use hotspare_checks::dependencies;
use hotspare_checks::properties::LoadedUnits;
use hotspare_checks::units::does_nothing;
use hotspare_config::{Config, Group, is_own_unit};
use hotspare_local_node::{node, slice};
use hotspare_os::known_services::{HOST_PORTS, USER_DATA, is_host_service};
use hotspare_remote_protocol::footprint::{Accepted, Application, Part, Roots};
use hotspare_units::membership;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::declared_files;
use nix::unistd::User;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Unrelated services run as these users.
const SHARED_USERS: [&str; 6] = ["", "root", "daemon", "nobody", "www-data", "apache"];
const WEB_PORTS: [u16; 2] = [80, 443];

/// A service, and what it refers to.
struct Service {
    name: String,
    unit: std::rc::Rc<Unit>,
    sockets: BTreeSet<u32>,
    hints: Hints,
}

impl Service {
    fn user(&self) -> Option<&str> {
        Some(self.unit.get("User")).filter(|it| !SHARED_USERS.contains(it))
    }

    fn refers_to(&self, endpoint: &Endpoint) -> bool {
        match endpoint {
            Endpoint::Tcp(address) => self.hints.local_ports.contains(&address.port()),
            Endpoint::Unix(path) => {
                let runtime = self.hints.references.iter();
                let mut runtime = runtime.filter(|it| places::is_below(it, &places::RUNTIME));
                let real = path.canonicalize().unwrap_or(path.clone());
                runtime.any(|it| it.canonicalize().is_ok_and(|it| it == real))
            }
        }
    }
}

/// The services of this machine that may belong to an application.
struct Machine<'a> {
    scope: &'a LocalScope,
    loaded: LoadedUnits,
    services: Vec<Service>,
    /// The services that belong to the machine, unless they use the application's data.
    host_services: Vec<Service>,
    servers: Vec<Server>,
}

/// Completes the application that has the units `given`. With `copies`, its files will follow the primary.
pub fn find(given: &[String], copies: bool, scope: &LocalScope) -> io::Result<Application> {
    let loaded = LoadedUnits::query(given);
    let mut units = Vec::from_iter(given.iter().flat_map(|it| working_units(&loaded, it)));
    let given = &Vec::from_iter(units.iter().map(|it| it.name.clone()));
    let with_members = |units: &[String]| {
        let mut all = Vec::from_iter(units.iter().map(|it| loaded.get(it).get("Id").to_owned()));
        all.extend(membership::expected(&loaded, units));
        all
    };
    let (mut own, mut taken) = (given.to_vec(), Vec::new());
    let mut accepted = BTreeSet::new();
    for group in node::config().map_or_default(|it| it.groups) {
        let is_own = group.units.iter().any(|it| given.contains(it));
        if is_own {
            accepted.extend(load::<Accepted>(&group, "accepted")?.data);
        }
        taken.extend(group.standby_units.clone());
        taken.extend(group.replica.map(|it| it.unit));
        match is_own {
            true => own.extend(group.units),
            false => taken.extend(with_members(&group.units)),
        }
    }
    let own = with_members(&own);

    let started = dependencies::outside(&loaded, own.clone(), &taken).into_iter();
    let mut known = own.clone();
    known.extend(started.filter(|it| it.is_private).map(|it| it.unit));
    let machine = Machine::read(&known, &taken, scope)?;
    let mut parts = Vec::from_iter(
        machine
            .services
            .iter()
            .filter(|it| known.contains(&it.name)),
    );
    while let Some((service, part)) = machine
        .next_part(&parts)
        .or_else(|| machine.next_sharer(&parts))
    {
        parts.push(service);
        units.push(part);
    }
    let mut units = machine.in_start_order(&units);
    let found = Vec::from_iter(units.iter().map(|it| it.name.clone()));
    let all = [own.clone(), with_members(&found)].concat();
    for started in dependencies::outside(&loaded, all, &taken) {
        let place = units.iter().position(|it| it.name == started.user);
        let part = Part::new(
            &started.unit,
            Some(format!("only {} starts it", started.user)),
        );
        if started.is_private {
            units.insert(place.unwrap_or(0), part);
        }
    }

    let mut data = machine.state_directories(&parts);
    data.retain(|_, it| !accepted.contains(&it.name));
    let copied = match copies {
        true => machine.copied_paths(&parts)?,
        false => Vec::new(),
    };
    for timer in free_timers(&[own, taken].concat())? {
        let reason = machine.job_reason(&timer, &parts, &data, &copied)?;
        units.extend(reason.map(|it| Part::new(&timer, Some(it))));
    }
    Ok(Application {
        units,
        data: data.into_values().collect(),
    })
}

/// Lists the active timers that are neither hotspare's own nor `taken`.
fn free_timers(taken: &[String]) -> io::Result<Vec<String>> {
    let mut timers = hotspare_bus::unit::list("*.timer")?;
    timers.retain(|it| {
        it.active_state == "active" && !taken.contains(&it.name) && !is_own_unit(&it.name)
    });
    Ok(timers.into_iter().map(|it| it.name).collect())
}

/// Returns the timers in no group whose jobs change one of the `copied` paths of `group`, each with that path.
pub fn timers_changing(
    config: &Config,
    group: &Group,
    copied: &[String],
    scope: &LocalScope,
) -> io::Result<BTreeMap<String, String>> {
    let mut taken = Vec::from_iter(config.groups.iter().flat_map(|it| it.units.clone()));
    let loaded = LoadedUnits::query(&taken);
    taken.extend(membership::expected(&loaded, &taken));
    taken.extend(config.groups.iter().flat_map(|it| it.standby_units.clone()));
    let mut found = BTreeMap::new();
    for timer in free_timers(&taken)? {
        let path = changed_path(&loaded, &timer, &group.units, copied, scope)?;
        found.extend(path.map(|it| (timer, it)));
    }
    Ok(found)
}

/// Returns the paths that a `job` names.
fn job_paths(job: &Unit, scope: &LocalScope) -> BTreeSet<PathBuf> {
    let mut paths = hints::with_scripts(&hints::arguments(job), scope);
    paths.extend(hints::writable(job));
    paths
}

/// Returns a `copied` path of the `services` that the job of `timer` changes.
fn changed_path(
    loaded: &LoadedUnits,
    timer: &str,
    services: &[String],
    copied: &[String],
    scope: &LocalScope,
) -> io::Result<Option<String>> {
    let job = loaded.get(loaded.get(timer).get("Unit"));
    let paths = job_paths(&job, scope);
    // A packaged job does not name its files, but they are in a directory that only its package has.
    let packages = versions::owners([job.get("FragmentPath")])?;
    let services = Vec::from_iter(services.iter().map(|it| loaded.get(it)));
    let files = services.iter().map(|it| it.get("FragmentPath"));
    let is_foreign = packages.is_disjoint(&versions::owners(files)?) && !is_host_service(timer);
    for path in copied {
        let top = PathBuf::from_iter(Path::new(path).iter().take(3));
        let name = top.file_name().unwrap_or_default().to_string_lossy();
        let is_foreign = is_foreign && !choice::is_shared(&name);
        let is_written = match packages.is_empty() {
            true => paths.iter().any(|it| it.starts_with(path)),
            false => is_foreign && versions::owners(top.to_str())? == packages,
        };
        if is_written {
            return Ok(Some(path.clone()));
        }
    }
    Ok(None)
}

/// Returns `unit`, or the running services for which it merely stands, as Debian's postgresql.service does.
fn working_units(loaded: &LoadedUnits, unit: &str) -> Vec<Part> {
    let properties = loaded.get(unit);
    let mut members = properties.list(&["ConsistsOf"]);
    members.retain(|it| loaded.get(it).get("SubState") == "running");
    if members.is_empty() || !does_nothing(&properties) {
        return vec![Part::new(unit, None)];
    }
    let reason = format!("it does the work of {unit}");
    Vec::from_iter(members.iter().map(|it| Part::new(it, Some(reason.clone()))))
}

/// A mail server reads its tables only when a message arrives, so its configuration shows what it uses.
fn is_mail_server(unit: &str) -> bool {
    unit.starts_with("postfix") || unit.starts_with("exim")
}

/// Lists where `unit` may keep the files of login users.
fn user_data(unit: &str) -> Vec<PathBuf> {
    let serves = |(names, _): &&(&str, &str)| names.split(' ').any(|it| unit.starts_with(it));
    let places = USER_DATA
        .iter()
        .filter(serves)
        .flat_map(|it| it.1.split(' '));
    let expand = |place: &str| match place.strip_prefix('~') {
        Some(rest) => Vec::from_iter(
            hotspare_os::files::names("/home").map(|user| format!("/home/{user}{rest}").into()),
        ),
        None => vec![PathBuf::from(place)],
    };
    let all = places.flat_map(expand);
    Vec::from_iter(all.filter(|it| places::can_move(it)))
}

/// Recognises an SQLite database, which a service may not have opened since it started.
fn is_sqlite(path: &Path) -> bool {
    let mut header = [0; 16];
    let read = std::fs::File::open(path).and_then(|mut it| it.read_exact(&mut header));
    read.is_ok() && header == *b"SQLite format 3\0"
}

/// Returns the directories in a login user's `home` that `part` uses. The rest of it must stay on every node.
fn used_in_home(part: &Service, home: &Path) -> BTreeSet<PathBuf> {
    let open = slice::unit_descriptors(&part.name).into_iter();
    let mut paths = Vec::from_iter(open.map(|it| it.target));
    paths.push(part.unit.get("WorkingDirectory").into());
    paths.extend(part.hints.references.iter().cloned());
    let entries = paths
        .iter()
        .filter_map(|it| it.strip_prefix(home).ok()?.iter().next());
    let visible = entries.filter(|it| !it.to_string_lossy().starts_with('.'));
    let directories = visible.map(|it| home.join(it));
    directories
        .filter(|it| places::data_directory(it, &[]).is_some())
        .collect()
}

impl<'a> Machine<'a> {
    fn read(own: &[String], taken: &[String], scope: &'a LocalScope) -> io::Result<Self> {
        let mut names = BTreeSet::from_iter(own.iter().cloned());
        let running = running_services()?;
        let running = running.iter().map(|it| it.get("Id").to_owned());
        names.extend(
            running.filter(|it| !is_own_unit(it) && (!is_host_service(it) || is_mail_server(it))),
        );
        names.retain(|it| it.ends_with(".service") && !it.contains("@.") && !taken.contains(it));

        let mut machine = Machine {
            scope,
            loaded: LoadedUnits::query(&Vec::from_iter(names.clone())),
            services: Vec::new(),
            host_services: Vec::new(),
            servers: servers::list()?,
        };
        let survey = Survey::take(scope);
        for name in names {
            let unit = machine.loaded.get(&name);
            let known = declared_files(&machine.loaded, std::slice::from_ref(&name), &[]);
            let hints = Hints::gather(&unit, known, scope, &survey);
            let service = Service {
                sockets: sockets(&slice::unit_descriptors(&name)),
                hints: hints.unwrap_or_default(),
                name,
                unit,
            };
            let is_host =
                is_host_service(&service.name) || machine.listens_on(&service, &HOST_PORTS);
            match own.contains(&service.name) || !is_host {
                true => machine.services.push(service),
                false => machine.host_services.push(service),
            }
        }
        Ok(machine)
    }

    fn servers_of(&self, service: &Service) -> impl Iterator<Item = &Server> {
        let servers = self.servers.iter();
        servers.filter(|it| service.sockets.contains(&it.inode))
    }

    fn listens_on(&self, service: &Service, ports: &[u16]) -> bool {
        self.servers_of(service)
            .any(|it| matches!(it.endpoint, Endpoint::Tcp(at) if ports.contains(&at.port())))
    }

    /// Says how `user` depends on `other`, if it does.
    fn dependency(&self, user: &Service, other: &Service) -> Option<&'static str> {
        let aliases = [other.unit.list(&["PartOf"]), vec![other.name.clone()]].concat();
        let names = |keys: &[&str]| {
            let mut named = user.unit.list(keys).into_iter();
            named.any(|it| it == other.name || is_database(&other.unit) && aliases.contains(&it))
        };
        let is_local = other.unit.get("FragmentPath").starts_with("/etc/");
        let mut clients = self.servers_of(other).flat_map(|it| &it.clients);
        if user.name == other.name {
            None
        } else if clients.any(|(client, _)| user.sockets.contains(client)) {
            Some("is connected to")
        } else if names(&["Requires", "BindsTo", "Requisite"]) {
            Some("requires")
        } else if names(&["Wants", "After"]) && (is_local || is_database(&other.unit)) {
            Some("starts after")
        } else {
            let mut servers = self.servers_of(other);
            let is_referred_to = servers.any(|it| user.refers_to(&it.endpoint));
            is_referred_to.then_some("is configured to connect to")
        }
    }

    /// Says why `other` belongs to the same application as `part`, if it does.
    fn relation(&self, part: &Service, other: &Service) -> Option<String> {
        let name = &part.name;
        if let Some(verb) = self.dependency(part, other) {
            return Some(format!("{name} {verb} it"));
        }
        // A database also has unrelated clients, and so has a server that the network can reach.
        let is_private = self.servers_of(part).all(|it| match it.endpoint {
            Endpoint::Tcp(address) => address.ip().is_loopback(),
            Endpoint::Unix(_) => true,
        });
        let is_proxy = !is_database(&part.unit)
            && self.servers_of(other).next().is_some()
            && (is_private || self.listens_on(other, &WEB_PORTS));
        if let Some(verb) = self.dependency(other, part).filter(|_| is_proxy) {
            Some(format!("it {verb} {name}"))
        } else if other.unit.list(&["PartOf"]).contains(name) {
            Some(format!("it is part of {name}"))
        } else {
            let is_same = part.user().is_some() && part.user() == other.user();
            (is_same && !is_database(&part.unit))
                .then(|| format!("it runs as the same user as {name}"))
        }
    }

    /// Returns another service of the application. A web application may use a database unseen, so those come last.
    fn next_part(&self, parts: &[&Service]) -> Option<(&Service, Part)> {
        let others = || {
            let all = self.services.iter();
            all.filter(|other| parts.iter().all(|it| it.name != other.name))
        };
        let related = others().find_map(|other| {
            let reason = parts.iter().find_map(|part| self.relation(part, other))?;
            Some((other, Part::new(&other.name, Some(reason))))
        });
        let is_web = |it: &&Service| self.listens_on(it, &WEB_PORTS) || it.name.starts_with("php");
        related.or_else(|| {
            let database = others().find(|it| is_database(&it.unit) && parts.iter().any(is_web))?;
            let reason = "it is a local database in no group, and may be used only during requests";
            let mut part = Part::new(&database.name, Some(reason.into()));
            part.is_guess = true;
            Some((database, part))
        })
    }

    /// Returns another service that uses the data of the `parts`, which only the primary will have.
    fn next_sharer(&self, parts: &[&Service]) -> Option<(&Service, Part)> {
        let data = self.state_directories(parts);
        let all = self.services.iter().chain(&self.host_services);
        let mut others = all.filter(|other| parts.iter().all(|it| it.name != other.name));
        others.find_map(|other| {
            let mut paths = preview::used_paths(&other.unit);
            if is_mail_server(&other.name) {
                paths.extend(other.hints.references.iter().cloned());
                paths.push("/var/mail".into());
            }
            let shared = data
                .keys()
                .find(|directory| paths.iter().any(|it| it.starts_with(directory)))?;
            let reason = format!("it also uses {}", shared.display());
            Some((other, Part::new(&other.name, Some(reason))))
        })
    }

    /// Puts databases first, and every other unit after those that it depends on. The given units keep their order.
    fn in_start_order(&self, units: &[Part]) -> Vec<Part> {
        let service = |part: &Part| self.services.iter().find(|it| it.name == part.name);
        let is_first = |part: &Part| service(part).is_some_and(|it| is_database(&it.unit));
        let needs = |user: &Part, other: &Part| {
            let both = service(user).zip(service(other));
            both.is_some_and(|(user, other)| self.dependency(user, other).is_some())
        };
        let mut ordered = Vec::from_iter(units.iter().filter(|it| it.reason.is_none()).cloned());
        for part in units.iter().filter(|it| it.reason.is_some()) {
            let first_user = ordered.iter().position(|it| needs(it, part));
            let place = if is_first(part) { Some(0) } else { first_user };
            ordered.insert(place.unwrap_or(ordered.len()), part.clone());
        }
        ordered
    }

    /// Returns the local directories in which the `parts` keep their state, each with the evidence.
    fn state_directories(&self, parts: &[&Service]) -> BTreeMap<PathBuf, Part> {
        let uids = |part: &Service| {
            let user = User::from_name(part.unit.get("User")).ok().flatten();
            let mut uids = slice::unit_uids(&part.name);
            uids.extend(user.map(|it| it.uid.as_raw()));
            uids
        };
        // A web server names the directories to which its PHP workers write.
        let writers = BTreeSet::from_iter(parts.iter().flat_map(|it| uids(it)));
        let mut found = BTreeMap::new();
        for part in parts {
            let name = &part.name;
            let (stored, writable) = preview::directories(name, &part.hints, self.scope);
            let started = std::fs::metadata(format!("/proc/{}", part.unit.value::<u32>("MainPID")));
            let is_root = uids(part).iter().all(|uid| *uid == 0);
            let is_written = |file: &std::fs::Metadata| match &started {
                Ok(process) if is_root => file.is_file() && file.mtime() >= process.mtime(),
                _ => file.uid() != 0 && writers.contains(&file.uid()),
            };
            let named = part.hints.applications.iter();
            let named = named.filter(|it| !name.starts_with(*it));
            let used = named
                .map(|it| Path::new("/var/lib").join(it))
                .chain(part.hints.references.iter().cloned())
                .filter_map(|it| self.scope.resolve(&it, &mut Vec::new()))
                .filter(|it| places::is_content(it) || it.starts_with("/var/lib"))
                .filter_map(|it| it.ancestors().find(|it| it.is_dir()).map(PathBuf::from))
                .filter(|it| places::can_replicate(it));
            let used = BTreeSet::from_iter(used).into_iter();
            let used = used.filter_map(|it| self.search(&it, is_written));
            let mut add = |directory: PathBuf, reason: String| {
                let is_login = directory.metadata().is_ok_and(|it| it.uid() >= 1000);
                let directories = match is_login && directory.parent() == Some(Path::new("/home")) {
                    true => used_in_home(part, &directory),
                    false => [directory].into(),
                };
                for directory in directories {
                    let mut part = Part::new(&directory.to_string_lossy(), Some(reason.clone()));
                    part.user = Some(name.clone());
                    part.has_data = !search_data(&directory, Duration::MAX, self.scope).is_empty();
                    found.entry(directory).or_insert(part);
                }
            };
            for directory in stored {
                add(directory, format!("{name} has data there"));
            }
            for directory in writable.into_iter().chain(used) {
                add(directory, format!("{name} writes there"));
            }
            for directory in self.uncopied_content(part) {
                add(
                    directory,
                    format!("{name} serves it, and it cannot be copied"),
                );
            }
            if let Some(home) = self.home(part) {
                add(home, format!("it belongs to the home of {name}"));
            }
            // Once one user has files, the others will follow.
            let has_data = |it: &PathBuf| !search_data(it, Duration::MAX, self.scope).is_empty();
            let users = Some(user_data(name)).filter(|it| it.iter().any(has_data));
            for directory in users.into_iter().flatten() {
                let reason = format!("{name} serves the files of users from there");
                let mut part = Part::new(&directory.to_string_lossy(), Some(reason));
                part.user = Some(name.clone());
                part.has_data = has_data(&directory);
                found.entry(directory).or_insert(part);
            }
        }
        let all = Vec::from_iter(found.keys().cloned());
        found.retain(|path, _| {
            let owner = path.file_name().unwrap_or_default().to_string_lossy();
            let is_nested = all.iter().any(|it| it != path && path.starts_with(it));
            let is_foreign =
                is_host_service(&owner) && !parts.iter().any(|it| it.name.starts_with(&*owner));
            let is_home = path.starts_with("/home") && path != Path::new("/home");
            !is_nested && !is_foreign && path.is_dir() && (is_home || places::can_replicate(path))
        });
        found
    }

    /// Returns the sites of a service that are too large to be copied, or that another user than root can change.
    fn uncopied_content(&self, part: &Service) -> Vec<PathBuf> {
        let roots = part.hints.roots.keys().map(Path::new);
        let sites = roots.filter(|it| places::is_below(it, &places::SITES));
        sites
            .filter_map(|it| self.scope.resolve(it, &mut Vec::new()))
            .filter(|it| it.is_dir() && places::can_replicate(it))
            .filter(|it| !choice::is_static(&it.to_string_lossy(), self.scope))
            .filter_map(|it| places::data_directory(&it, &self.scope.excluded))
            .collect()
    }

    /// Returns the home directory of a service's own user, if that user owns it.
    fn home(&self, part: &Service) -> Option<PathBuf> {
        let user = User::from_name(part.user()?).ok()??;
        let home = self.scope.resolve(&user.dir, &mut Vec::new())?;
        (home.metadata().ok()?.uid() == user.uid.as_raw())
            .then(|| places::data_directory(&home, &self.scope.excluded))?
    }

    /// Returns the data directory around `root`, if a lasting file or directory in `root` is accepted by `is_written`.
    fn search(
        &self,
        root: &Path,
        is_written: impl Fn(&std::fs::Metadata) -> bool,
    ) -> Option<PathBuf> {
        let mut pending = VecDeque::from([root.to_path_buf()]);
        for _ in 0..FILES_MAX {
            let path = pending.pop_front()?;
            let is_lasting = self.scope.contains(&path) && !places::is_transient(&path);
            let directory = places::data_directory(&path, &self.scope.excluded);
            if let Some((file, directory)) = path.symlink_metadata().ok().zip(directory)
                && is_lasting
                && !path.to_string_lossy().contains("hotspare")
            {
                if (is_written(&file) || file.is_file() && is_sqlite(&path)) && directory.is_dir() {
                    return Some(directory);
                } else if file.is_dir() {
                    pending.extend(hotspare_os::files::list(&path).take(FILES_MAX));
                }
            }
        }
        None
    }

    fn copied_paths(&self, parts: &[&Service]) -> io::Result<Vec<String>> {
        let mut roots = Roots::new();
        let mut applications = BTreeSet::new();
        for part in parts {
            add_roots(&mut roots, part.hints.roots.clone());
            applications.extend(part.hints.applications.clone());
        }
        let members = Vec::from_iter(parts.iter().map(|it| it.name.clone()));
        choice::sync_paths(&roots, &applications, &members, self.scope)
    }

    /// Says why the job of `timer` must run on the primary, if it must.
    fn job_reason(
        &self,
        timer: &str,
        parts: &[&Service],
        data: &BTreeMap<PathBuf, Part>,
        copied: &[String],
    ) -> io::Result<Option<String>> {
        let job = self.loaded.get(self.loaded.get(timer).get("Unit"));
        let paths = job_paths(&job, self.scope);
        let uses = |directory: &Path| paths.iter().any(|it| it.starts_with(directory));
        let mounted = node::config().into_iter().flat_map(|it| it.groups);
        let mounted = mounted.filter(|it| parts.iter().any(|part| it.units.contains(&part.name)));
        let mounted = mounted
            .flat_map(|it| Vec::from_iter(it.mounts().map(|it| PathBuf::from(&it.mount_point))));
        if let Some(directory) = data.keys().cloned().chain(mounted).find(|it| uses(it)) {
            return Ok(Some(format!("its job uses {}", directory.display())));
        }
        if let Some(part) = parts.iter().find(|it| it.user() == Some(job.get("User"))) {
            return Ok(Some(format!("its job runs as the user of {}", part.name)));
        }

        let names = Vec::from_iter(parts.iter().map(|it| it.name.clone()));
        let path = changed_path(&self.loaded, timer, &names, copied, self.scope)?;
        Ok(path.map(|it| format!("its job changes {it}, which is copied")))
    }
}
