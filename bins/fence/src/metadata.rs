//! Validates configured options against a fence agent's XML metadata.

use hotspare_config::Fence;
use roxmltree::Document;

/// A parameter of a fence agent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Parameter {
    name: String,
    /// The obsolete name that this parameter replaces.
    obsoletes: Option<String>,
    /// False for deprecated parameters, which agents mark as required alongside their replacements.
    required: bool,
    default: bool,
}

/// The error for an agent that does not control power.
pub const FABRIC_AGENT_ERROR: &str = "fabric fencing agents are not supported, because the node keeps running with its \
                             addresses. To protect a shared disk, use `shared` in the group";

/// Whether the agent only disables a port or storage path. Such agents declare automatic unfencing in their metadata.
pub fn is_fabric_agent(xml: &str) -> bool {
    Document::parse(xml).is_ok_and(|document| {
        let mut actions = document
            .descendants()
            .filter(|node| node.has_tag_name("action"));
        actions.any(|action| {
            action.attribute("name") == Some("on") && action.attribute("automatic") == Some("1")
        })
    })
}

/// Returns the errors in the options of `fence`, according to the agent's metadata.
pub fn check_options(xml: &str, fence: &Fence) -> Vec<String> {
    let parameters = match parameters(xml) {
        Ok(parameters) => parameters,
        Err(why) => return vec![format!("cannot parse the agent's metadata: {why}")],
    };
    if is_fabric_agent(xml) {
        return vec![FABRIC_AGENT_ERROR.to_owned()];
    }

    let given: Vec<&str> = fence
        .options
        .keys()
        .chain(fence.secrets.keys())
        .map(String::as_str)
        .collect();
    let is = |parameter: &Parameter, name: &str| {
        parameter.name == name || parameter.obsoletes.as_deref() == Some(name)
    };

    let unknown = given
        .iter()
        .filter(|name| !parameters.iter().any(|parameter| is(parameter, name)))
        .map(|name| describe_unknown(name, &parameters));

    let missing = parameters
        .iter()
        .filter(|parameter| {
            parameter.required && !parameter.default && !SUPPLIED.contains(&parameter.name.as_str())
        })
        .filter(|parameter| !given.iter().any(|name| is(parameter, name)))
        .map(|parameter| format!("missing required option `{}`", parameter.name));
    unknown.chain(missing).collect()
}

fn describe_unknown(name: &str, parameters: &[Parameter]) -> String {
    let similarity = |known: &Parameter| strsim::jaro_winkler(&known.name, name);
    let nearest = parameters
        .iter()
        .max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    let hint = nearest.map(|known| format!("; did you mean `{}`?", known.name));
    format!("unknown option `{name}`{}", hint.unwrap_or_default())
}

/// Parameters that hotspare-fence supplies itself.
const SUPPLIED: [&str; 3] = ["action", "nodename", "port"];

fn parameters(xml: &str) -> Result<Vec<Parameter>, String> {
    let document = Document::parse(xml).map_err(|error| error.to_string())?;
    let root = document.root_element();
    if !root.has_tag_name("resource-agent") {
        return Err(format!(
            "expected <resource-agent> but found <{}>",
            root.tag_name().name()
        ));
    }
    let all = root
        .descendants()
        .filter(|node| node.has_tag_name("parameter"));
    let parameters: Vec<Parameter> = all
        .filter_map(|node| {
            let content = node.children().find(|child| child.has_tag_name("content"));
            Some(Parameter {
                name: node.attribute("name")?.to_owned(),
                obsoletes: node.attribute("obsoletes").map(str::to_owned),
                required: node.attribute("required") == Some("1")
                    && node.attribute("deprecated") != Some("1"),
                default: content.is_some_and(|content| content.has_attribute("default")),
            })
        })
        .collect();
    if parameters.is_empty() {
        Err("no parameters are declared".into())
    } else {
        Ok(parameters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::FenceKind;
    use std::time::Duration;

    const XML: &str = r#"<?xml version="1.0" ?>
<resource-agent name="fence_x" shortdesc="x"><parameters>
<parameter name="action" unique="0" required="1"><content type="string" default="reboot"/></parameter>
<parameter name="ip" unique="0" required="1" obsoletes="ipaddr"><content type="string"/></parameter>
<parameter name="ipaddr" unique="0" required="1" deprecated="1"><content type="string"/></parameter>
<parameter name="plug" unique="0" required="1" obsoletes="port"><content type="string"/></parameter>
<parameter name="password" unique="0" required="0" obsoletes="passwd"><content type="string"/></parameter>
</parameters></resource-agent>"#;

    fn check(xml: &str, options: &[&str], secrets: &[&str]) -> Vec<String> {
        let all = |names: &[&str]| {
            names
                .iter()
                .map(|name| ((*name).to_owned(), "x".to_owned()))
                .collect()
        };
        let kind = FenceKind::Agent("fence_x".into());
        let timeout = Duration::from_secs(1);
        check_options(
            xml,
            &Fence {
                kind,
                level: 1,
                timeout,
                options: all(options),
                secrets: all(secrets),
            },
        )
    }

    #[test]
    fn options_are_checked_against_the_metadata() {
        assert_eq!(
            check(XML, &["ip", "plug"], &["password"]),
            Vec::<String>::new()
        );
        assert_eq!(
            check(XML, &["ipaddr", "port"], &["passwd"]),
            Vec::<String>::new(),
            "older names"
        );
        assert_eq!(check(XML, &["ip"], &[]), ["missing required option `plug`"]);
        assert_eq!(
            check(XML, &["ip", "plug", "pasword"], &[]),
            ["unknown option `pasword`; did you mean `password`?"]
        );
    }

    #[test]
    fn fabric_fencing_agents_are_rejected() {
        let with = |action: &str| {
            XML.replace(
                "</parameters>",
                &format!("</parameters><actions>{action}</actions>"),
            )
        };
        assert_eq!(
            check(
                &with(r#"<action name="on" automatic="1"/>"#),
                &["ip", "plug"],
                &[]
            ),
            [FABRIC_AGENT_ERROR]
        );
        assert!(
            check(
                &with(r#"<action name="on" automatic="0"/>"#),
                &["ip", "plug"],
                &[]
            )
            .is_empty()
        );
    }

    #[test]
    fn invalid_metadata_is_reported() {
        for xml in [
            "",
            "no XML",
            "<html/>",
            "<resource-agent/>",
            "<resource-agent><parameters>",
        ] {
            let errors = check(xml, &[], &[]);
            assert!(
                errors.len() == 1 && errors[0].contains("cannot parse"),
                "{errors:?}"
            );
        }
    }
}
