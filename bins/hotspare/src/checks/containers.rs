//! Containers and virtual machines run under a daemon of their own, where no gate ends them, unless they are told where to run.

use super::Report;
use super::properties::Properties;
use hotspare_config::Group;

/// Programs that have others run what they are told to start, and how to tell them where.
const OTHERS: [(&str, &str); 4] = [
    ("docker", "--cgroup-parent=cluster-GROUP.slice"),
    ("podman", "--cgroups=split"),
    ("nerdctl", "--cgroup-parent=cluster-GROUP.slice"),
    ("systemd-run", "--slice-inherit"),
];

/// The words of a command as systemctl shows it, without folders and quotes.
struct Words<'a>(Vec<&'a str>);

impl Words<'_> {
    fn of(command: &str) -> Words<'_> {
        Words(command.split([' ', ';', '=', '"', '\'']).filter_map(|word| word.rsplit('/').next()).collect())
    }

    fn has(&self, any: &[&str]) -> bool {
        self.0.iter().any(|word| any.contains(word))
    }

    /// What `program` is told to do: the first such word behind it. Later ones are for what runs in the container.
    fn verb(&self, program: &str) -> Option<&str> {
        let mut behind = self.0.iter().copied().skip_while(|word| *word != program);
        behind.find(|word| ["run", "start", "restart", "create", "exec", "cp", "systemd-run"].contains(word))
    }

    fn stays_in(&self, slice: &str) -> bool {
        let in_its_unit = self.0.windows(2).any(|two| matches!(two, ["--cgroups", "split" | "disabled"]));
        in_its_unit || self.has(&[slice, slice.trim_end_matches(".slice"), "--slice-inherit"])
    }
}

/// Bad: it will outlive the role. A warning: that stands in a file of another program.
pub fn check_unit(unit: &str, properties: &Properties, group: &Group, report: &mut Report) {
    let (name, slice) = (&group.name, format!("cluster-{}.slice", group.name));
    let commands: Vec<Words> = properties.commands().map(Words::of).collect();
    let made_within = commands.iter().any(|words| words.has(&["create"]) && words.stays_in(&slice));
    for words in &commands {
        let starts = |program| match words.verb(program) {
            Some("run" | "systemd-run") => true,
            Some("start" | "restart") => !made_within,
            _ => false,
        };
        if words.has(&["compose", "docker-compose", "podman-compose"]) && words.has(&["up", "run", "start"]) {
            let form = format!("cgroup_parent: {slice}");
            report.warn(
                "unit",
                format!("{unit} starts containers: they end with the role if each service in their file has {form}"),
            );
        } else if words.has(&["virsh"]) && words.has(&["start", "create"]) {
            let form =
                format!("<resource><partition>/cluster/{name}</partition></resource> in the machine's description");
            report.warn("unit", format!("{unit} starts a virtual machine: it ends with the role if there is {form}"));
        } else if let Some((program, form)) = OTHERS.iter().find(|(program, _)| starts(program))
            && !words.stays_in(&slice)
        {
            let form = form.replace("GROUP", name);
            if words.0.windows(2).any(|two| matches!(two, ["--cgroup-parent" | "--slice", to] if to.starts_with('$'))) {
                report.warn(
                    "unit",
                    format!("{unit} has {program} start something: it ends with the role if the variable says {slice}"),
                );
                continue;
            }
            report.bad(
                "unit",
                format!("{unit} has {program} start something that runs on when the role has gone: write {form}"),
            );
        }
    }
}
