//! Infers the files and data directories of a service from its unit and its configuration, without observing it.

use super::files::{self, FILES_MAX, Survey, add_root};
use super::places;
use hotspare_bus::Unit;
use hotspare_checks::properties::{START, binds, command_line, command_texts, directories};
use hotspare_os::known_services::INTERPRETERS;
use hotspare_remote_protocol::footprint::{Content, Entries, Roots};
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::DEPTH_MAX;
use nix::unistd::User;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// How many references from one file to the next are followed.
const REFERENCES_MAX: usize = 4;
/// A larger program is not read, because it is no start script.
const SCRIPT_MAX: u64 = 64 << 10;

#[derive(Default)]
pub struct Hints {
    pub roots: Roots,
    /// The directories that the unit declares writable.
    pub declared: BTreeSet<PathBuf>,
    /// The directories that are named after the service, or that it owns and refers to.
    pub probable: BTreeSet<PathBuf>,
    /// The names of the applications that the service runs, such as a web server's wiki.
    pub applications: BTreeSet<String>,
    /// The paths that the unit and its configuration name.
    pub references: BTreeSet<PathBuf>,
    /// The ports of this host that they name.
    pub local_ports: BTreeSet<u16>,
}

impl Hints {
    /// Starts from the unit's `known` configuration files.
    pub fn gather(
        unit: &Unit,
        known: Vec<String>,
        scope: &LocalScope,
        survey: &Survey,
    ) -> io::Result<Hints> {
        let names = names(unit);
        let mut hints = Hints::default();
        let own = directories(unit, "ConfigurationDirectory", "/etc");
        let named = names.iter().flat_map(|name| named_files(name, survey));
        for path in named
            .chain(own)
            .chain(known)
            .filter(|path| existing(Path::new(path), scope).is_some())
        {
            add_root(&mut hints.roots, path, DEPTH_MAX);
        }

        let arguments = arguments(unit);
        let mut references = with_scripts(&arguments, scope);
        hints
            .local_ports
            .extend(command_words(unit).iter().flat_map(|it| local_ports_in(it)));
        hints.follow(&mut references, scope)?;
        let maps = hotspare_os::files::read_or_empty(format!(
            "/proc/{}/maps",
            unit.value::<u32>("MainPID")
        ));
        for path in references.iter().chain(&paths_in(&maps)) {
            let names = ["/usr/lib", "/usr/share", "/var/lib"]
                .map(|it| path.strip_prefix(it).ok()?.iter().next()?.to_str());
            hints
                .applications
                .extend(names.into_iter().flatten().map(String::from));
        }

        let user = User::from_name(unit.get("User")).ok().flatten();
        let mut uids = hotspare_local_node::slice::unit_uids(unit.get("Id"));
        uids.extend(user.as_ref().map(|user| user.uid.as_raw()));
        references.extend(user.map(|user| user.dir));
        for path in references.iter().filter_map(|path| existing(path, scope)) {
            let is_owned = path
                .metadata()
                .is_ok_and(|it| it.uid() != 0 && uids.contains(&it.uid()));
            if is_owned || (arguments.contains(&path) && path.starts_with("/var/lib")) {
                hints
                    .probable
                    .extend(path.ancestors().find(|it| it.is_dir()).map(PathBuf::from));
            }
        }

        let named = names
            .iter()
            .flat_map(|name| ["/var/lib", "/var/spool"].map(|it| Path::new(it).join(name)));
        hints
            .probable
            .extend(named.filter_map(|path| existing(&path, scope)));
        hints.declared = writable(unit)
            .iter()
            .filter_map(|path| scope.resolve(path, &mut Vec::new()))
            .collect();
        for directories in [&mut hints.declared, &mut hints.probable] {
            directories.retain(|it| {
                places::can_replicate(it) && places::data_directory(it, &[]).is_some()
            });
        }
        hints.references = references;
        Ok(hints)
    }

    /// Adds `references` to the roots, and the paths in the roots' files to `references`, in turns.
    fn follow(&mut self, references: &mut BTreeSet<PathBuf>, scope: &LocalScope) -> io::Result<()> {
        let mut read = BTreeSet::new();
        for _ in 0..REFERENCES_MAX {
            let before = self.roots.len();
            for (path, depth) in references.iter().filter_map(|path| as_root(path, scope)) {
                add_root(&mut self.roots, path.display().to_string(), depth);
            }
            if !read.is_empty() && self.roots.len() == before {
                break;
            }

            let mut entries = files::scan(&self.roots, scope)?;
            self.drop_spare_files(&mut entries, scope);
            for (path, entry) in entries {
                // A unit file also names the paths that its service must not use.
                if matches!(entry.content, Content::File(_))
                    && !path.contains("/systemd/")
                    && read.insert(path.clone())
                {
                    let text = String::from_utf8(files::content(Path::new(&path))?);
                    references.extend(text.iter().flat_map(|text| paths_in(text)).take(FILES_MAX));
                    self.local_ports
                        .extend(text.iter().flat_map(|text| local_ports_in(text)));
                }
            }
        }
        Ok(())
    }

    /// Removes the spare files to which nothing refers or links, because the service does not need what they name.
    fn drop_spare_files(&self, entries: &mut Entries, scope: &LocalScope) {
        let links = entries
            .iter()
            .filter(|(_, entry)| matches!(entry.content, Content::Link(_)));
        let linked: BTreeSet<PathBuf> = links
            .filter_map(|(path, _)| existing(Path::new(path), scope))
            .collect();
        entries.retain(|path, _| {
            !places::is_spare(Path::new(path))
                || self.roots.contains_key(path)
                || linked.contains(Path::new(path))
        });
    }
}

fn command_words(unit: &Unit) -> Vec<String> {
    let mut texts = command_texts(unit, &START);
    texts.extend(unit.list(&["Environment"]));
    texts.push(unit.value("WorkingDirectory"));
    texts
}

/// Returns the paths in a unit's commands and environment.
pub fn arguments(unit: &Unit) -> BTreeSet<PathBuf> {
    let texts = command_words(unit);
    texts.iter().flat_map(|text| paths_in(text)).collect()
}

/// Returns `paths`, and those that the scripts among them name.
pub fn with_scripts(paths: &BTreeSet<PathBuf>, scope: &LocalScope) -> BTreeSet<PathBuf> {
    let scripts = paths.iter().filter_map(|path| script(path, scope));
    let named = scripts.flat_map(|text| paths_in(&text));
    paths.iter().cloned().chain(named).collect()
}

/// Returns the paths that a unit declares writable.
pub fn writable(unit: &Unit) -> Vec<PathBuf> {
    let base = if unit.flag("DynamicUser") {
        "/var/lib/private"
    } else {
        "/var/lib"
    };
    let mut paths = directories(unit, "StateDirectory", base);
    paths.extend(unit.list(&["ReadWritePaths"]));
    paths.extend(
        binds(unit)
            .into_iter()
            .filter(|it| it.is_writable)
            .map(|it| it.source),
    );
    paths
        .iter()
        .map(|path| PathBuf::from(path.trim_start_matches('-')))
        .filter(|path| path.is_absolute())
        .collect()
}

fn without_comments(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| {
        !["#", ";", "//"]
            .iter()
            .any(|it| line.trim_start().starts_with(it))
    })
}

/// Returns the ports that follow a loopback address in `text`, or that stand without an address, as in `:3000`.
fn local_ports_in(text: &str) -> Vec<u16> {
    let mut ports = Vec::new();
    for line in without_comments(text) {
        for (at, _) in line.match_indices(':') {
            let hosts = ["localhost", "127.0.0.1", "[::1]", "0.0.0.0", " "];
            let digits = line[at + 1..].split(|it: char| !it.is_ascii_digit()).next();
            let port = digits.filter(|_| hosts.iter().any(|it| line[..at].ends_with(it)));
            ports.extend(port.and_then(|it| it.parse::<u16>().ok()));
        }
    }
    ports
}

/// Returns the absolute paths in `text`, outside its comment lines.
pub fn paths_in(text: &str) -> Vec<PathBuf> {
    let words = without_comments(text)
        .flat_map(|line| line.split(|it: char| !it.is_alphanumeric() && !"/._-+@*".contains(it)));
    let paths = words
        .map(|word| word.trim_start_matches('-'))
        .map(|word| word.strip_prefix("unix/").unwrap_or(word))
        .filter(|it| it.starts_with('/') && !it.starts_with("//"));
    paths
        .map(|path| Path::new(path).components().collect())
        .collect()
}

/// Returns the names of the unit and of its program, each with and without the `d` of a daemon.
fn names(unit: &Unit) -> BTreeSet<String> {
    let start = unit
        .commands(&["ExecStart"])
        .first()
        .map_or_default(command_line);
    let program = start
        .split(' ')
        .next()
        .and_then(|path| path.rsplit('/').next());
    let names = unit
        .get("Id")
        .split(['.', '@'])
        .next()
        .into_iter()
        .chain(program);
    let stems = names
        .map(|name| name.strip_suffix('d').unwrap_or(name))
        .filter(|stem| !stem.is_empty());
    stems
        .flat_map(|stem| [stem.to_owned(), format!("{stem}d")])
        .filter(|it| !INTERPRETERS.contains(&it.as_str()))
        .collect()
}

/// Lists the places where a program called `name` conventionally has its configuration.
fn named_files(name: &str, survey: &Survey) -> Vec<String> {
    let packages = survey
        .directories
        .iter()
        .filter(|it| it.parent() == Some(Path::new("/etc")));
    let mut paths: Vec<String> = packages
        .map(|it| format!("{}/{name}.conf", it.display()))
        .collect();
    for root in places::CONFIGURATION {
        paths.push(format!("{root}/{name}"));
        paths.extend(
            places::CONFIGURATION_EXTENSIONS.map(|extension| format!("{root}/{name}.{extension}")),
        );
    }
    paths
}

/// Returns what to compare for a reference to `path`, and how many levels below it.
fn as_root<'a>(path: &'a Path, scope: &LocalScope) -> Option<(&'a Path, u8)> {
    let is_pattern = path.file_name()?.to_string_lossy().contains('*');
    let path = if is_pattern { path.parent()? } else { path };
    let real = existing(path, scope)
        .filter(|real| !places::is_transient(real) && (real.is_file() || real.is_dir()))?;

    if !places::is_configuration(path) {
        return places::is_content(path).then_some((path, 0));
    }
    Some((
        path,
        u8::from(real.is_dir() && (is_pattern || places::is_included_whole(path))),
    ))
}

fn existing(path: &Path, scope: &LocalScope) -> Option<PathBuf> {
    scope
        .resolve(path, &mut Vec::new())
        .filter(|real| real.exists())
}

fn script(path: &Path, scope: &LocalScope) -> Option<String> {
    let real = existing(path, scope).filter(|it| {
        it.metadata()
            .is_ok_and(|it| it.is_file() && it.len() < SCRIPT_MAX)
    })?;
    std::fs::read_to_string(real)
        .ok()
        .filter(|text| text.starts_with("#!"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_urls_are_no_references() {
        let text = "include \"/etc/a/*.conf\";\n  # /etc/old\nurl http://opt/x\nOPTIONS=--dir=/srv/a/ $TOP/etc/b";
        assert_eq!(
            paths_in(text),
            ["/etc/a/*.conf", "/srv/a"].map(PathBuf::from)
        );
    }

    #[test]
    fn only_the_ports_of_this_host_are_local() {
        let text = "proxy_pass http://127.0.0.1:3000/;\n# localhost:1\nproxy :81 db:5432 [::1]:82 localhost:99999";
        assert_eq!(local_ports_in(text), [3000, 81, 82]);
    }

    #[test]
    fn a_service_is_named_by_its_unit_and_program_but_not_by_an_interpreter() {
        let of = |program: &str| {
            let command = hotspare_bus::unit::ExecCommand {
                argv: vec![program.into(), "-f".into()],
                ..Default::default()
            };
            names(
                &Unit::default()
                    .with("Id", "a@1.service")
                    .with("ExecStart", vec![command]),
            )
        };
        assert_eq!(
            Vec::from_iter(of("/usr/sbin/smbd")),
            ["a", "ad", "smb", "smbd"]
        );
        assert!(!of("/usr/bin/python3").contains("python3"));
    }

    #[test]
    fn an_available_site_is_read_only_if_it_is_linked() {
        let root = tempfile::tempdir().unwrap();
        let paths =
            ["link", "sites-available/a", "sites-available/b"].map(|it| root.path().join(it));
        std::fs::create_dir(root.path().join("sites-available")).unwrap();
        paths[1..]
            .iter()
            .for_each(|path| std::fs::write(path, "").unwrap());
        std::os::unix::fs::symlink(&paths[1], &paths[0]).unwrap();

        let mut entries: Entries = paths
            .iter()
            .map(|it| (it.display().to_string(), files::entry(it).unwrap().unwrap()))
            .collect();
        Hints::default().drop_spare_files(&mut entries, &LocalScope::default());
        assert_eq!(
            Vec::from_iter(entries.keys().map(PathBuf::from)),
            paths[..2]
        );
    }

    #[test]
    fn writable_paths_are_those_of_the_host() {
        let unit = Unit::default()
            .with("DynamicUser", true)
            .with("StateDirectory", vec!["a"])
            .with("ReadWritePaths", vec!["-/srv/b", "+/c"])
            .with("BindPaths", vec![("/srv/d", "/data", false, 0_u64)]);
        assert_eq!(
            writable(&unit),
            ["/var/lib/private/a", "/srv/b", "/srv/d"].map(PathBuf::from)
        );
    }
}
