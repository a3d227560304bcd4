//! What generic code knows about particular services. Replication belongs to the database adapters.

use std::path::Path;

/// Programs that start their workload in another cgroup, with the option that keeps it in the group's slice.
pub const LAUNCHERS: [(&str, &str); 4] = [
    ("docker", "--cgroup-parent=SLICE"),
    ("podman", "--cgroups=split"),
    ("nerdctl", "--cgroup-parent=SLICE"),
    ("systemd-run", "--slice-inherit"),
];

/// The programs that start a workload, the words with which they do, how its cgroup's name begins, and the fix.
pub const WORKLOADS: [(&str, &str, &str, &str); 8] = [
    (
        "docker docker-compose",
        "up run start",
        "docker",
        COMPOSE_FIX,
    ),
    (
        "podman podman-compose",
        "up run start",
        "libpod-",
        COMPOSE_FIX,
    ),
    ("nerdctl", "up run start", "nerdctl-", COMPOSE_FIX),
    (
        "virsh",
        "start create",
        "machine-qemu",
        "set its <partition> to /cluster/GROUP",
    ),
    (
        "lxc-start",
        "lxc-start",
        "lxc.payload",
        "set lxc.cgroup.relative = 1",
    ),
    (
        "lxc incus",
        "start launch",
        "lxc.payload",
        "use lxc-start with lxc.cgroup.relative = 1",
    ),
    ("systemd-run", "systemd-run", "run-", "add --slice-inherit"),
    (
        "su runuser",
        "su runuser",
        "session-c",
        "use User= or setpriv",
    ),
];
const COMPOSE_FIX: &str = "set its cgroup parent to SLICE";

/// Programs that run other programs, and whose names therefore do not identify a service.
pub const INTERPRETERS: [&str; 7] = [
    "bash", "docker", "java", "perl", "php", "python3", "systemd",
];

/// The names of database servers and of their units.
pub const DATABASES: [&str; 14] = [
    "clickhouse",
    "clickhouse-server",
    "couchdb",
    "elasticsearch",
    "firebird",
    "influxd",
    "mariadb",
    "mariadbd",
    "mongod",
    "mysqld",
    "opensearch",
    "postgres",
    "postgresql",
    "postmaster",
];

/// Checks whether the unit `name`, without its instance and suffix, is that of a database or a key-value store.
#[must_use]
pub fn is_data_store(name: &str) -> bool {
    DATABASES.contains(&name) || SERIES.iter().any(|it| name.starts_with(it))
}

/// The ports of services of which every machine has its own: SSH, a mail relay, a resolver, a logger and a cache.
pub const HOST_PORTS: [u16; 6] = [22, 25, 53, 514, 6379, 11211];
/// How the names of such services begin.
const HOST_SERVICES: &str = "NetworkManager auditd avahi chrony clamav console- container cron dbus docker exim fail2ban \
    getty libvirt memcached nscd nslcd ntp podman polkit postfix redis rpc rsyslog serial-getty ssh sssd syslog systemd \
    user@ valkey winbind";

/// Checks whether a unit or directory `name` is that of a service which belongs to the machine.
#[must_use]
pub fn is_host_service(name: &str) -> bool {
    let mut prefixes = HOST_SERVICES.split_whitespace();
    prefixes.any(|it| name.starts_with(it))
}

/// Packages whose version says nothing about the data: proxies and interpreters. PostgreSQL's major version is in its name.
const FORMATLESS: &str = "apache caddy certbot containerd docker haproxy lighttpd nginx nodejs openjdk openssl php podman \
    postgresql python ruby systemd uwsgi";
/// Databases that can return to an earlier release of the same series, such as 11.8.
const SERIES: [&str; 5] = ["mariadb", "mongodb", "mysql", "redis", "valkey"];

/// Returns the part of a Debian package's version with which the format of its data can change.
#[must_use]
pub fn format_version(package: &str, version: &str) -> Option<String> {
    let name = package.split(|it: char| !it.is_ascii_alphabetic()).next()?;
    let version = version.split_once(':').map_or(version, |(_, rest)| rest);
    let upstream = version.rsplit_once('-').map_or(version, |(first, _)| first);
    let marks = [
        "+b", "+d", "+nmu", "~bpo", "~deb", "~dfsg", "~ds", "build", "ubuntu",
    ];
    let end = marks.iter().filter_map(|it| upstream.find(it)).min();
    let parts = upstream[..end.unwrap_or(upstream.len())].split('.');
    let count = if SERIES.contains(&name) {
        2
    } else {
        usize::MAX
    };
    // "pre" precedes the release itself, as a tilde does for dpkg.
    let format = Vec::from_iter(parts.take(count))
        .join(".")
        .replace('~', "-pre-");
    (!FORMATLESS.split_whitespace().any(|it| it == name)).then_some(format)
}

/// Below /var/lib, these hold the files of containers, whose user IDs have another meaning.
pub const CONTAINER_STORES: [&str; 7] = [
    "docker",
    "containerd",
    "containers",
    "machines",
    "lxc",
    "lxd",
    "incus",
];

/// Container engines keep images and runtime state here. Only their volumes hold data.
pub const CONTAINER_STORAGE: [&str; 3] = ["/var/lib/cni", "/var/lib/containers", "/var/lib/docker"];

/// The servers that hand out the files of login users, and where those are. `~` stands for each home directory.
pub const USER_DATA: [(&str, &str); 2] = [
    ("courier dovecot", "/var/mail ~/mail ~/Maildir"),
    ("proftpd pure-ftpd vsftpd", "~"),
];

/// Directories whose contents need not survive a failover.
pub const VOLATILE_STATE: [&str; 7] = [
    "/var/lib/apt-cacher-ng",
    "/var/lib/chrony",
    "/var/lib/php/sessions",
    "/var/lib/systemd",
    "/var/lib/unbound",
    "/var/lib/varnish",
    "/var/spool/squid",
];

/// The directories to which a Maildir moves the files from its `tmp`.
pub const MAILDIR_DESTINATIONS: [&str; 2] = ["new", "cur"];

/// The adapters that must quiesce their server before it stops. On SIGTERM, MariaDB can acknowledge the commits that
/// are waiting for its standby.
pub const QUIESCING_ADAPTERS: [&str; 1] = ["mariadb"];

/// Returns the command that tests the configuration which a server uses when it is started with `arguments`.
pub fn config_test(program: &str, arguments: &[String]) -> Option<Vec<String>> {
    let given = |flags: &[&str]| -> Vec<&str> {
        let pairs = arguments
            .windows(2)
            .filter(|pair| flags.contains(&pair[0].as_str()));
        pairs.flatten().map(String::as_str).collect()
    };

    let parts = match program.rsplit('/').next()? {
        "nginx" => [vec![program, "-t", "-q"], given(&["-c", "-p"])],
        "haproxy" if !given(&["-f"]).is_empty() => [vec![program, "-c", "-q"], given(&["-f"])],
        "apache2ctl" | "apachectl" => [vec![program, "configtest"], vec![]],
        "httpd" => [vec![program, "-t"], given(&["-f", "-d"])],
        "sshd" => [vec![program, "-t"], given(&["-f"])],
        "named" => [
            vec!["named-checkconf"],
            given(&["-c"]).into_iter().skip(1).collect(),
        ],
        _ => return None,
    };
    Some(parts.into_iter().flatten().map(String::from).collect())
}

/// Explains what to list instead of `unit`, if it runs no server on this distribution.
pub fn dummy_unit(unit: &str) -> Option<&'static str> {
    let is_dummy = unit == "postgresql.service"
        && Path::new("/etc/debian_version").exists()
        && !Path::new("/etc/systemd/system").join(unit).is_file();
    is_dummy.then_some(
        "\"postgresql.service\" is a dummy on Debian: list the cluster's unit, e.g. \"postgresql@17-main.service\"",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_or_a_minor_release_of_a_database_keeps_the_format() {
        for (package, version, expected) in [
            ("gitea", "1.22.3-1", Some("1.22.3")),
            ("gitea", "2:1.22.3+dfsg2-1+deb13u4", Some("1.22.3")),
            ("gitea", "1.23~rc1-1", Some("1.23-pre-rc1")),
            ("native", "278+deb13u1", Some("278")),
            ("mariadb-server", "1:11.8.3-0+deb13u1", Some("11.8")),
            ("phpmyadmin", "4:5.2.2+dfsg-1", Some("5.2.2")),
            ("php8.4-fpm", "8.4.11-1", None),
            ("postgresql-17", "17.6-0+deb13u1", None),
        ] {
            assert_eq!(format_version(package, version).as_deref(), expected);
        }
    }

    #[test]
    fn a_configuration_test_uses_the_files_of_the_service() {
        let arguments = ["-g", "daemon on;", "-c", "/a b"].map(String::from);
        let test = |program| config_test(program, &arguments);
        assert_eq!(
            test("/bin/nginx").unwrap(),
            ["/bin/nginx", "-t", "-q", "-c", "/a b"]
        );
        assert_eq!(test("named").unwrap(), ["named-checkconf", "/a b"]);
        assert_eq!(test("haproxy"), None);
    }
}
