//! Detects containers and virtual machines that would run outside the group's slice, where the gate cannot stop them.

mod running;

pub use running::find_escape;

use super::Report;
use crate::properties::start_commands;
use crate::start::read_head;
use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_os::known_services::LAUNCHERS;
use hotspare_os::process;
use serde_json::Value;
use std::process::Command;

/// How many bytes of a start script or a domain's XML are read.
const FILE_MAX: u64 = 1 << 16;
/// How many levels of scripts calling scripts are followed.
const SCRIPT_DEPTH: usize = 2;

/// The words of a command, without directories and quotes.
struct CommandLine<'a>(Vec<&'a str>);

impl CommandLine<'_> {
    fn parse(command: &str) -> CommandLine<'_> {
        CommandLine(
            split(command)
                .filter_map(|word| word.rsplit('/').next())
                .collect(),
        )
    }

    fn has(&self, any: &[&str]) -> bool {
        self.0.iter().any(|word| any.contains(word))
    }

    /// Returns the subcommand of `program`. Later matches belong to the command inside the container.
    fn verb(&self, program: &str) -> Option<&str> {
        let mut rest = self.0.iter().copied().skip_while(|word| *word != program);
        rest.find(|word| {
            [
                "run",
                "start",
                "restart",
                "create",
                "exec",
                "cp",
                "systemd-run",
            ]
            .contains(word)
        })
    }

    /// Returns the value of an option. The last occurrence wins.
    fn option(&self, names: &[&str]) -> Option<&str> {
        self.0
            .windows(2)
            .rfind(|pair| names.contains(&pair[0]))
            .map(|pair| pair[1])
    }

    fn parent(&self) -> Option<&str> {
        self.option(&["--cgroup-parent", "--slice", "Slice"])
    }

    fn stays_in(&self, slice: &str) -> bool {
        matches!(self.option(&["--cgroups"]), Some("split" | "disabled"))
            || self.has(&["--slice-inherit"])
            || self
                .parent()
                .is_some_and(|parent| parent == slice || parent == slice.trim_end_matches(".slice"))
    }
}

fn split(command: &str) -> impl Iterator<Item = &str> {
    command
        .split([' ', '\t', ';', '=', '"', '\'', '(', ')'])
        .filter(|word| !word.is_empty())
}

/// Checks whether a unit's commands, or the scripts that they name, use a container engine.
pub fn runs_containers(unit: &Unit) -> bool {
    let engines = [
        "docker",
        "docker-compose",
        "nerdctl",
        "podman",
        "podman-compose",
    ];
    let commands = start_commands(unit);
    let mut lines = commands
        .iter()
        .flat_map(|it| with_scripts(it, SCRIPT_DEPTH));
    lines.any(|it| CommandLine::parse(&it).has(&engines))
}

/// Reports a workload that will certainly escape the slice. [`find_escape`] judges the others while they run.
pub fn check_unit(unit: &str, properties: &Unit, group: &Group, report: &mut Report) {
    let slice = format!("cluster-{}.slice", group.name);
    let commands: Vec<String> = start_commands(properties)
        .iter()
        .flat_map(|command| with_scripts(command, SCRIPT_DEPTH))
        .collect();
    let parsed: Vec<CommandLine> = commands
        .iter()
        .map(|command| CommandLine::parse(command))
        .collect();
    let created_in_slice = parsed
        .iter()
        .any(|line| line.has(&["create"]) && line.stays_in(&slice));

    for (command, line) in commands.iter().zip(&parsed) {
        let launches = |program| match line.verb(program) {
            Some("run" | "systemd-run") => true,
            Some("start" | "restart") => !created_in_slice,
            _ => false,
        };

        if line.has(&["compose", "docker-compose", "podman-compose"])
            && line.has(&["up", "run", "start"])
        {
            let fix = format!("`cgroup_parent: {slice}` in the Compose file");
            let config = compose_config(command, properties);
            let services = config.and_then(|config| services_outside(&config, &slice));
            if let Some(services) = services.filter(|it| !it.is_empty()) {
                let services = services.join(", ");
                report.bad(
                    "unit",
                    format!("{unit} starts containers outside the gate: give {services} {fix}"),
                );
            }
        } else if line.has(&["virsh"]) && line.has(&["start", "create"]) {
            let partition = format!("/cluster/{}", group.name);
            let fix = format!("<resource><partition>{partition}</partition></resource>");
            let redefined = parsed
                .iter()
                .any(|line| line.has(&["virsh"]) && line.has(&["define"]));
            let file = domain_file(command, properties).filter(|_| !redefined);
            if let Some((file, xml)) = file.and_then(|file| read_text(&file).map(|xml| (file, xml)))
                && domain_partition(&xml) != Some(partition)
            {
                report.bad(
                    "unit",
                    format!("{unit} starts a virtual machine outside the gate: {file} lacks {fix}"),
                );
            }
        } else if let Some((program, option)) =
            LAUNCHERS.iter().find(|(program, _)| launches(program))
            && !line.stays_in(&slice)
        {
            let option = option.replace("SLICE", &slice);
            let environment = environment(properties);
            let mut definitions = commands.iter().chain([&environment]);
            let in_variable = command.contains('$')
                && definitions.any(|text| text != command && text.contains(&option));
            if !in_variable && !line.parent().is_some_and(|parent| parent.starts_with('$')) {
                report.bad(
                    "unit",
                    format!(
                        "{unit} uses {program} to start a workload outside the gate: add \
                         {option}"
                    ),
                );
            }
        }
    }
}

fn environment(unit: &Unit) -> String {
    unit.list(&["Environment"]).join(" ")
}

/// Returns `command` followed by the commands of the shell scripts that it names.
fn with_scripts(command: &str, depth: usize) -> Vec<String> {
    let mut commands = vec![command.to_owned()];
    // A path among the arguments of a launcher refers to the container.
    let is_launcher = |word: &str| {
        LAUNCHERS
            .iter()
            .any(|(program, _)| word.rsplit('/').next() == Some(program))
    };
    let paths = split(command)
        .take_while(|word| depth > 0 && !is_launcher(word))
        .filter(|word| word.starts_with('/'));

    for script in paths.filter_map(read_shell_script) {
        let script = script.replace("\\\n", " ");
        let lines = script
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with('#'));
        let parts = lines
            .flat_map(|line| line.split("&&"))
            .flat_map(|part| part.split('|'));
        let inert = |part: &&str| {
            split(part)
                .take(3)
                .any(|word| ["echo", "printf", "command", "which"].contains(&word))
        };
        commands.extend(
            parts
                .filter(|part| !inert(part))
                .flat_map(|part| with_scripts(part, depth - 1)),
        );
    }
    commands
}

fn read_text(path: &str) -> Option<String> {
    // Files in /proc have no length, and reading some of them blocks.
    std::fs::metadata(path)
        .ok()
        .filter(|it| it.is_file() && it.len() > 0)?;
    Some(process::text(&read_head(path, FILE_MAX)?))
}

fn read_shell_script(path: &str) -> Option<String> {
    let text = read_text(path)?;
    let interpreter = text.lines().next()?.strip_prefix("#!").unwrap_or_default();
    (path.ends_with(".sh") || split(interpreter).any(|word| word.ends_with("sh")))
        .then(|| text.clone())
}

/// Returns the XML file of the domain that a plain `virsh start` or `virsh create` runs in the system's libvirt.
fn domain_file(command: &str, properties: &Unit) -> Option<String> {
    let words = split(command)
        .skip_while(|word| word.rsplit('/').next() != Some("virsh"))
        .skip(1);
    let words: Vec<&str> = words
        .filter(|word| !["-c", "--connect", "qemu:///system"].contains(word))
        .collect();
    let uses_system_libvirt = command.contains("qemu:///system")
        || (matches!(properties.get("User"), "" | "root")
            && !environment(properties).contains("_URI="));
    match words[..] {
        ["create", file] if uses_system_libvirt && file.starts_with('/') => Some(file.to_owned()),
        ["start", name] if uses_system_libvirt => Some(format!("/etc/libvirt/qemu/{name}.xml")),
        _ => None,
    }
}

/// Returns the resource partition in a domain's XML.
fn domain_partition(xml: &str) -> Option<String> {
    let document = roxmltree::Document::parse(xml).ok()?;
    let resource = document
        .root_element()
        .children()
        .find(|node| node.has_tag_name("resource"))?;
    resource
        .children()
        .find(|node| node.has_tag_name("partition"))?
        .text()
        .map(str::to_owned)
}

/// Asks Docker Compose for the merged configuration, if it can be run here just as the unit runs it.
fn compose_config(command: &str, properties: &Unit) -> Option<Value> {
    let mut words = command
        .split(' ')
        .take_while(|word| !["up", "run", "start"].contains(word));
    let program = words.next()?;
    let reproducible = start_commands(properties)
        .iter()
        .any(|direct| direct == command)
        && matches!(
            program.rsplit('/').next(),
            Some("docker" | "docker-compose")
        )
        && matches!(properties.get("User"), "" | "root")
        && !properties.0.contains_key("EnvironmentFiles")
        && !environment(properties).contains("COMPOSE_");
    if !reproducible {
        return None;
    }

    let directory = format!(
        "/{}",
        properties
            .get("WorkingDirectory")
            .trim_start_matches(['!', '/'])
    );
    let mut config = Command::new(program);
    config
        .args(words)
        .args(["config", "--no-interpolate", "--format", "json"])
        .current_dir(directory);
    serde_json::from_slice(&config.output().ok()?.stdout).ok()
}

/// Returns the Compose services that are not placed in `slice`, or `None` if that depends on a variable.
fn services_outside(config: &Value, slice: &str) -> Option<Vec<String>> {
    let services = config["services"].as_object()?.iter();
    let parents = services
        .map(|(name, service)| (name, service["cgroup_parent"].as_str().unwrap_or_default()));
    parents
        .filter(|(_, parent)| !parent.ends_with(slice))
        .map(|(name, parent)| (!parent.contains('$')).then(|| name.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Grade;
    use crate::tests::parse_unit;

    #[test]
    fn checks_start_scripts() {
        let config = hotspare_config::Config::parse(
            "",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let script = tempfile::NamedTempFile::new().unwrap();
        let properties = parse_unit(&format!("ExecStart=argv[]={}", script.path().display()));
        for (body, expected) in [
            (
                "exec podman \\\n  run \\\n  --cgroups=enabled \\\n  web",
                Some(Grade::Bad),
            ),
            (
                "exec podman \\\n  run \\\n  --cgroups=enabled \\\n  '--cgroups=split' web",
                None,
            ),
            (
                "podman run --cgroups=split --cgroups=enabled web",
                Some(Grade::Bad),
            ),
            (
                "docker run '--cgroup-parent=cluster-default.slice' web",
                None,
            ),
            ("OPTIONS=--cgroups=split\npodman run $OPTIONS web", None),
            (
                "# docker run web\necho 'try docker run web'\ndocker pull web && app start",
                None,
            ),
        ] {
            std::fs::write(script.path(), format!("#!/bin/bash -e\n{body}\n")).unwrap();
            let mut report = Report::default();
            check_unit("web.service", &properties, &config.groups[0], &mut report);
            assert_eq!(
                report.0.first().map(|finding| finding.grade),
                expected,
                "{body}"
            );
        }
    }

    #[test]
    fn a_container_engine_is_found_in_a_start_script() {
        let script = tempfile::NamedTempFile::new().unwrap();
        let unit = parse_unit(&format!("ExecStart=argv[]={}", script.path().display()));
        for (body, expected) in [
            ("exec /usr/bin/docker compose up", true),
            ("# podman run web\nexec /opt/web", false),
        ] {
            std::fs::write(script.path(), format!("#!/bin/sh\n{body}\n")).unwrap();
            assert_eq!(runs_containers(&unit), expected, "{body}");
        }
    }

    #[test]
    fn reads_the_partition_of_a_libvirt_domain() {
        let config = hotspare_config::Config::parse(
            "",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let domain = tempfile::NamedTempFile::new().unwrap();
        let inside = "<resource>\n<partition>/cluster/default</partition>\n</resource>";
        let commented = format!("<!-- {inside} -->");
        for (options, body, expected) in [
            ("", inside, None),
            ("-c qemu:///system", inside, None),
            ("", "", Some(Grade::Bad)),
            (
                "",
                "<resource><partition>/machine</partition></resource>",
                Some(Grade::Bad),
            ),
            ("", commented.as_str(), Some(Grade::Bad)),
            ("-c qemu:///session", "", None),
        ] {
            std::fs::write(
                domain.path(),
                format!("<!-- generated --><domain>{body}</domain>"),
            )
            .unwrap();
            let command = format!(
                "ExecStart=argv[]=/usr/bin/virsh {options} create {}",
                domain.path().display()
            );
            let mut report = Report::default();
            check_unit(
                "guest.service",
                &parse_unit(&command),
                &config.groups[0],
                &mut report,
            );
            assert_eq!(
                report.0.first().map(|finding| finding.grade),
                expected,
                "{options} {body}"
            );
        }
        assert_eq!(
            domain_file("virsh start db", &Unit::default()).unwrap(),
            "/etc/libvirt/qemu/db.xml"
        );
        assert_eq!(
            domain_file("virsh start db", &parse_unit("User=alice")),
            None
        );
    }

    #[test]
    fn finds_compose_services_outside_the_slice() {
        let config =
            |parent| serde_json::json!({"services": {"db": {}, "web": {"cgroup_parent": parent}}});
        assert_eq!(
            services_outside(&config("a.slice"), "a.slice").unwrap(),
            ["db"]
        );
        assert_eq!(services_outside(&config("${SLICE}"), "a.slice"), None);
    }
}
