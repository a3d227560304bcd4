use super::*;
use hotspare_config::Config;

/// Resolves groups with the given listed units and a mount at /srv/shop. File contents are written as Latin-1.
/// Each unit whose name starts with `former` has been a member of the second group.
fn resolve_files(listed: &[&str], files: &[(&str, &str)]) -> Vec<Members> {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.strip_prefix("link:") {
            Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
            None => {
                std::fs::write(path, text.chars().map(|c| c as u8).collect::<Vec<_>>()).unwrap()
            }
        }
    }
    let config = Config::parse(
        "",
        include_str!("../../../../tests/golden/08-two-volumes/cluster.kdl"),
    )
    .unwrap();
    let groups = listed.iter().enumerate().map(|(n, units)| Group {
        name: n.to_string(),
        units: units.split(' ').map(str::to_owned).collect(),
        ..config.groups[0].clone()
    });
    let groups: Vec<Group> = groups.collect();
    let groups = Vec::from_iter(&groups);
    let graph = UnitFiles::new(&[directory.path().into()]);
    let mut all = resolve(&graph, &groups);
    drop_moved(&graph, &groups, &mut all, |unit| {
        // The other notes predate a change of the configuration.
        group_note(
            if unit.starts_with("former") {
                &groups
            } else {
                &[]
            },
            "1",
        )
    });
    all.into_values().collect()
}

#[test]
fn only_a_member_that_unit_files_have_moved_loses_its_gate() {
    let files = [
        (
            "a.target",
            "Wants=former.service former-shared.service regrouped.service",
        ),
        ("b.target", "Wants=former-shared.service"),
    ];
    let all = resolve_files(&["a.target", "b.target"], &files);
    assert_eq!(
        Vec::from_iter(all[0].keys()),
        ["former-shared.service", "regrouped.service"]
    );
}

fn members(listed: &str, files: &[(&str, &str)]) -> String {
    resolve_files(&[listed], files)
        .remove(0)
        .into_keys()
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn finds_target_members_in_directives_links_and_drop_ins() {
    let files = [
        (
            "shop.target",
            "# Caf\u{e9}\nWants=web.socket \\\n # no.service\n jobs.timer dbus.service\n; Wants=no.service",
        ),
        ("shop.target.d/more.conf", "Requires = mail.path"),
        ("shop.target.wants/worker@1.service", ""),
        ("web.socket", "Accept=yes"),
        ("jobs.timer", "Unit=backup.service"),
    ];
    assert_eq!(
        members("shop.target", &files),
        "backup.service jobs.timer mail.path mail.service web.socket web@.service worker@1.service"
    );
}

#[test]
fn gates_members_whose_names_resemble_generated_units() {
    let files = [(
        "shop.target",
        "Wants=cluster-primary-db.service cluster-check-mail.timer cluster-address-1.service",
    )];
    assert_eq!(
        members("shop.target", &files),
        "cluster-check-mail.service cluster-check-mail.timer cluster-primary-db.service"
    );
}

#[test]
fn instantiates_templates_and_follows_packaged_targets() {
    let files = [
        ("shop@.target", "Wants=web@%i.service %p-jobs.target"),
        ("shop@.target.wants/cache@.service", ""),
        ("shop-jobs.target", "Wants=job.service"),
        ("job.service", "Type=oneshot"),
    ];
    assert_eq!(
        members("shop@eu.target", &files),
        "cache@eu.service job.service shop-jobs.target web@eu.service"
    );
    let kinds = &resolve_files(&["shop@eu.target"], &files)[0];
    assert_eq!(
        (kinds["web@eu.service"], kinds["job.service"]),
        (MemberKind::Essential, MemberKind::Auxiliary)
    );
}

#[test]
fn never_follows_system_targets() {
    let files = [
        (
            "shop.target",
            "Wants=network-online.target time-sync.target nfs-client.target web.service",
        ),
        ("network-online.target.wants/dhcpcd.service", ""),
        (
            "time-sync.target",
            "Documentation=man:systemd.special(7)\nWants=chrony.service",
        ),
        ("nfs-client.target", "Wants=rpc-statd-notify.service"),
        ("rpc-statd-notify.service", "DefaultDependencies=no"),
        (
            "multi-user.target",
            "Wants=nfs-client.target\nRequires=web.service",
        ),
        ("late.service", "Requires=multi-user.target"),
    ];
    assert_eq!(members("shop.target", &files), "web.service");
}

#[test]
fn gates_only_private_dependencies_of_a_service() {
    let shop = "Requires=own.service enabled.service shared.service named.service bus.service inst@1.service\n\
                BindsTo=timed.service gone.service basic.target\nWants=wanted.service part.service";
    let mut files = vec![
        ("shop.service", shop),
        ("bus.service", "BusName=org.example"),
        ("part.service", "PartOf=shop.service"),
        ("multi-user.target.wants/enabled.service", ""),
        ("mail.service", "After=own.service\nBindsTo=shared.service"),
        ("alias.service", "link:named.service"),
        ("timed.timer", ""),
    ];
    let empty = "own.service enabled.service shared.service named.service inst@1.service timed.service wanted.service";
    files.extend(empty.split(' ').map(|unit| (unit, "")));
    assert_eq!(members("shop.service", &files), "own.service part.service");
    assert_eq!(
        members("shop.service mail.service", &files),
        "own.service part.service shared.service"
    );
}

#[test]
fn predicts_the_members_of_a_wrapper_unit() {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("db.service", "Wants=db@main.service other.service"),
        ("db@.service", "PartOf=db.service"),
        ("forge.service", "Requires=db.service"),
        ("other.service", ""),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let files = UnitFiles::new(&[directory.path().into()]);
    assert_eq!(
        expected(&files, &["db.service".to_owned()]),
        ["db@main.service", "forge.service"]
    );
}

#[test]
fn gates_units_that_require_a_member() {
    let files = [
        ("multi-user.target", "Wants=postgresql.target forge.service"),
        (
            "postgresql.target",
            "Requires=postgresql.service postgresql-setup.service",
        ),
        (
            "postgresql.service",
            "Wants=postgresql.target\nPartOf=postgresql.target",
        ),
        ("db.service", "link:postgresql.service"),
        ("postgresql-setup.service", "Requires=postgresql.service"),
        ("forge.service", "Requires=postgresql.target"),
        ("dump.service", "RequiresMountsFor=/srv/shop/dumps"),
        (
            "monitor.service",
            "Wants=postgresql.service\nWorkingDirectory=/srv/shopping",
        ),
    ];
    let dependents = "dump.service forge.service postgresql-setup.service";
    assert_eq!(members("postgresql.service", &files), dependents);
    assert_eq!(members("db.service", &files), dependents);
    assert_eq!(
        members("postgresql.target", &files),
        format!("{dependents} postgresql.service")
    );
    let kinds = &resolve_files(&["postgresql.service"], &files)[0];
    assert_eq!(
        (kinds["forge.service"], kinds["dump.service"]),
        (MemberKind::EnabledDependent, MemberKind::Auxiliary)
    );
}

#[test]
fn a_unit_stays_in_its_own_group() {
    let files = [
        ("db.service", ""),
        ("shop.target", "Wants=web.service"),
        ("web.service", "Requires=db.service"),
    ];
    let web = Members::from([("web.service".into(), MemberKind::Essential)]);
    assert_eq!(
        resolve_files(&["db.service", "shop.target"], &files),
        [Members::new(), web]
    );
}

#[test]
fn gates_and_starts_the_enabled_triggers_of_a_member() {
    let files = [
        (
            "basic.target",
            "Wants=print.path print.socket nightly.timer",
        ),
        ("print.service", ""),
        ("print.path", ""),
        ("print.socket", ""),
        ("nightly.timer", "Unit=print.service"),
        ("unused.socket", "Service=print.service"),
    ];
    let expected = ["nightly.timer", "print.path", "print.socket"]
        .map(|it| (it.into(), MemberKind::EnabledDependent));
    assert_eq!(
        resolve_files(&["print.service"], &files),
        [Members::from(expected)]
    );
}
