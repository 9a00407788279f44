//! Lists the commands in `--help` by what they need. Clap has only one heading for them.

const GROUPS: [(&str, &str); 5] = [
    (
        "Commands for keys and members, with the flags of etcdctl:",
        "get put del watch compact member quota",
    ),
    (
        "Commands for any cluster, through endpoints or as a RaftCluster:",
        "status members transfer report console usage history rewind ledger snapshot backup import",
    ),
    (
        "Commands that need Kubernetes:",
        "plan replace restart rotate-ca upgrade restore recover env",
    ),
    ("Commands that need endpoints:", "move"),
    ("Commands that need no cluster:", "playground completion"),
];

pub(super) fn group_commands(root: clap::Command) -> clap::Command {
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}{header:#}\n");
        for command in names.split(' ').filter_map(|it| root.find_subcommand(it)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:<10}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}
