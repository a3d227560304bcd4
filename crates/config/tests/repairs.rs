//! Unambiguous typing errors and editor encodings produce the same configuration as the clean file.

use hotspare_config::{Config, load};

const CLEAN: &str = include_str!("../../../kdl-examples/three-node.kdl");

fn read(name: &str, text: &str) -> Config {
    let mut config =
        Config::parse(name, text).unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    config.digest = 0; // The source texts differ.
    config.settings = 0;
    config
}

#[test]
fn unambiguous_typing_errors_are_repaired() {
    let (unit, lead) = ("unit \"nginx.service\"", "candidates \"alpha\" \"beta\"");
    let (budget, group) = ("outage-budget \"2s\"", "group \"default\" {");
    let address = "address \"192.0.2.10/24\" interface=\"eth0\"";
    let beat = "late=\"1500ms\"";
    let cases = [
        // quotes
        (unit, "unit “nginx.service”"),
        (unit, "unit „nginx.service“"),
        (unit, "unit »nginx.service«"),
        (unit, "unit «nginx.service»"),
        (unit, "unit ”nginx.service”"),
        (unit, "unit ‘nginx.service’"),
        (unit, "unit 'nginx.service'"),
        (unit, "unit `nginx.service`"),
        (unit, "unit ''nginx.service''"),
        (unit, "unit ＂nginx.service＂"),
        (unit, "unit nginx.service"),
        (unit, "unit r\"nginx.service\""),
        (unit, "unit r#\"nginx.service\"#"),
        (unit, "unit #\"nginx.service\"#"),
        // between words
        (unit, "unit: \"nginx.service\""),
        (unit, "unit = \"nginx.service\""),
        (unit, "unit=\"nginx.service\""),
        (unit, "unit\u{a0}\"nginx.service\""),
        (unit, "\u{200b}unit \"nginx.service\"\u{200b}"),
        (unit, "unit \"nginx.service\";"),
        (unit, "unit (\"nginx.service\")"),
        (lead, "candidates \"alpha\", \"beta\""),
        (lead, "candidates \"alpha\",\"beta\","),
        (lead, "candidates alpha, beta"),
        (lead, "candidates [\"alpha\", \"beta\"]"),
        (lead, "candidates [alpha, beta]"),
        (lead, "candidates = [ 'alpha', 'beta' ]"),
        (lead, "candidates \"alpha\" \\\n        \"beta\""),
        (lead, "candidates \"alpha\"\n        \"beta\""),
        (lead, "candidates \"alpha, beta\""),
        (lead, "candidates \"alpha beta\""),
        // words
        (unit, "Unit \"nginx.service\""),
        (unit, "UNIT \"nginx.service\""),
        (unit, "ｕｎｉｔ \"nginx.service\""),
        (budget, "outage_budget \"2s\""),
        (budget, "outageBudget \"2s\""),
        (budget, "outage–budget \"2s\""),
        (budget, "outage‑budget \"2s\""),
        // braces
        (group, "group \"default\"\n{"),
        (group, "group \"default\"   // the only one\n\n{"),
        (group, "group \"default\"{"),
        (group, "group default ｛"),
        // times
        (budget, "outage-budget 2s"),
        (budget, "outage-budget \"2 s\""),
        (budget, "outage-budget \"2sec\""),
        (budget, "outage-budget \"2 seconds\""),
        (budget, "outage-budget \"2.0s\""),
        (budget, "outage-budget \"2000 ms\""),
        (beat, "late=\"1.5s\""),
        (beat, "late=\"1,5s\""),
        (beat, "late=1.5s"),
        (beat, "late = \"1500ms\""),
        (beat, "late: \"1500ms\""),
        (beat, "late \"1500ms\""),
        // addresses
        (address, "address 192.0.2.10/24 interface=eth0"),
        (address, "address \"192.0.2.10/24\" interface \"eth0\""),
        (address, "address \"192.0.2.10/24\" interface: \"eth0\""),
        (
            address,
            "address \"192.0.2.10/255.255.255.0\" interface=\"eth0\"",
        ),
        (address, "address \"192.0.2.10/24\" interface=\"eth0@if5\""),
        (address, "address \"192.0.2.10/24\" interface=\"eth0:1\""),
        ("\"2001:db8::10/64\"", "2001:DB8::10/64"),
        ("link \"192.0.2.1\"", "link 192.0.2.1"),
        ("link \"192.0.2.1\"", "link \"192.0.2.1/24\""),
        ("\"http://127.0.0.1/\"", "http://127.0.0.1/"),
        (
            "key=\"k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=\"",
            "key=k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=",
        ),
        (
            "key=\"k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=\"",
            "key=\"k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU\"",
        ),
        (
            " key=\"k8TKgT8DfNqaWXhcV8yt8b",
            "\n    key=\"k8TKgT8DfNqaWXhcV8yt8b",
        ),
        ("k8TKgT8DfNqaWXhcV8yt8b", "k8TKgT8DfNqaWXhcV8yt8b "),
        (
            address,
            "address \"192.0.2.10/24\"\n        interface=\"eth0\"",
        ),
        // the whole file
        (
            "    address \"2001:db8::10/64\" interface=\"eth0\"\n}\n",
            "    address \"2001:db8::10/64\" interface=\"eth0\"\n}\n\u{1a}",
        ),
        ("\n", "\r\n"),
        ("\n", "\r"),
        ("\n", "  \n"),
        ("    ", "\t"),
        ("\"", "”"),
    ];
    let clean = read("clean", CLEAN);
    let mut wrong = Vec::new();
    for (from, to) in cases {
        assert!(CLEAN.contains(from), "{from}");
        match Config::parse(to, &CLEAN.replace(from, to)) {
            Ok(config)
                if Config {
                    digest: 0,
                    settings: 0,
                    ..config.clone()
                } == clean => {}
            Ok(config) => wrong.push(format!("{to}: means something else: {config:?}")),
            Err(problems) => wrong.push(problems.render(false)),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn interfaces_can_be_overridden_per_node() {
    let one = "address \"192.0.2.10/24\" interface=\"eth0\"";
    let more = format!("{one}\n    address \"192.0.2.10/24\" interface=\"ens18\" node=\"beta\"");
    let each = format!(
        "{one} node=\"alpha\"\n    address \"192.0.2.10/24\" interface=\"ens18\" node=\"beta\""
    );
    for text in [more, each] {
        let config = read("two names", &CLEAN.replace(one, &text));
        let group = &config.groups[0];
        assert_eq!(group.addresses.len(), 2);
        let on = |node: &str| group.on(node).addresses[0].interface.clone();
        assert_eq!((on("alpha"), on("beta")), ("eth0".into(), "ens18".into()));
    }
}

#[test]
fn common_encodings_are_decoded() {
    let directory = std::env::temp_dir().join(format!("hotspare-typed-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let wide = |text: &str, unit: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(unit).collect::<Vec<u8>>()
    };
    let german = CLEAN.replace("// Two", "// für Two");
    let old: Vec<u8> = german
        .chars()
        .map(|c| u8::try_from(u32::from(c)).unwrap())
        .collect();
    let files = [
        ("mark", format!("\u{feff}{CLEAN}").into_bytes(), true),
        (
            "little",
            wide(&format!("\u{feff}{CLEAN}"), u16::to_le_bytes),
            true,
        ),
        (
            "big",
            wide(&format!("\u{feff}{CLEAN}"), u16::to_be_bytes),
            true,
        ),
        ("no-mark", wide(CLEAN, u16::to_le_bytes), false),
        ("latin", old, true),
        (
            "latin-name",
            [
                &b"cluster \"B\xfcro\"\n"[..],
                CLEAN.replace("cluster \"shop\"", "").as_bytes(),
            ]
            .concat(),
            false,
        ),
        ("binary", b"\x7fELF\0\0\0".to_vec(), false),
        ("huge", vec![b' '; 600 << 10], false),
    ];
    for (name, bytes, good) in files {
        let file = directory.join(name);
        std::fs::write(&file, &bytes).unwrap();
        let found = load(&file);
        assert_eq!(found.is_ok(), good, "{name}: {found:?}");
        if let Err(error) = &found {
            let fix = if name == "huge" { "limit" } else { "as UTF-8" };
            assert!(error.to_string().contains(fix), "{name}: {error}");
        }
        if let Ok(mut config) = found {
            assert_eq!(config.digest, hotspare_config::digest(&bytes), "{name}");
            config.digest = 0;
            config.settings = 0;
            assert_eq!(config, read("clean", CLEAN), "{name}");
        }
    }
    std::fs::remove_dir_all(&directory).unwrap();
}
