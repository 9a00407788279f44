//! Where the log goes: `--log-outputs` and the rotation of its file.

use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Deserializer};
use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::error::{ConfigError, ValueError};
use crate::names::Names;
use crate::url::{comma_separated, split_list};
use crate::values::{LogFormat, LogLevel};

/// The settings of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogConfig {
    /// The lowest level that is logged.
    pub level: LogLevel,
    /// The format of log lines.
    pub format: LogFormat,
    /// All of these get each line.
    pub outputs: Vec<LogOutput>,
    /// Whether and how the log file is rotated. There is exactly one file then.
    pub rotation: Option<LogRotation>,
}

impl LogConfig {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let is_file = |output: &&LogOutput| matches!(output, LogOutput::File(_));
        let files = self.outputs.iter().filter(is_file).count();
        if self.rotation.is_some() && files != 1 {
            return Err(ConfigError::LogRotation { files });
        }
        Ok(())
    }
}

/// A destination of log lines.
#[derive(Clone, PartialEq, Eq, Debug, derive_more::Display)]
pub enum LogOutput {
    /// Standard error. Under systemd, that is the journal.
    #[display("stderr")]
    Stderr,
    /// Standard output.
    #[display("stdout")]
    Stdout,
    /// A file, to which lines are appended.
    #[display("{}", _0.display())]
    File(PathBuf),
}

/// Destinations of log lines, separated by commas, each one once.
#[derive(Clone, PartialEq, Eq, Debug, Default, SerializeDisplay, derive_more::Display)]
#[display("{}", comma_separated(_0))]
pub struct LogOutputs(pub Vec<LogOutput>);

impl LogOutputs {
    fn add(&mut self, text: &str) {
        let output = match text {
            "default" | "stderr" | "systemd/journal" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            path => LogOutput::File(path.into()),
        };
        if !self.0.contains(&output) {
            self.0.push(output);
        }
    }
}

impl FromStr for LogOutputs {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let mut outputs = Self::default();
        split_list(text).for_each(|one| outputs.add(one));
        Ok(outputs)
    }
}

impl<'de> Deserialize<'de> for LogOutputs {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let mut outputs = Self::default();
        Names::deserialize(d)?
            .0
            .iter()
            .for_each(|one| outputs.add(one));
        Ok(outputs)
    }
}

/// How the log file is rotated, from the JSON of `--log-rotation-config-json`. Other fields of etcd's
/// (`localtime`, `compress`) have no effect.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, SerializeDisplay, DeserializeFromStr, derive_more::Display,
)]
#[display(
    r#"{{"maxsize": {size_mib_max}, "maxage": {age_days_max}, "maxbackups": {backups_max}}}"#
)]
pub struct LogRotation {
    /// Size in MiB at which a new file is begun.
    pub size_mib_max: u64,
    /// Days after which old files are deleted; 0 for no limit.
    pub age_days_max: u64,
    /// Number of old files that are kept; 0 for no limit.
    pub backups_max: usize,
}

impl Default for LogRotation {
    fn default() -> Self {
        Self {
            size_mib_max: 100,
            age_days_max: 0,
            backups_max: 0,
        }
    }
}

impl FromStr for LogRotation {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        #[derive(Deserialize)]
        struct Json {
            maxsize: Option<u64>,
            maxage: Option<u64>,
            maxbackups: Option<usize>,
        }
        // JSON is a subset of YAML.
        let json = crate::yaml_limits::check(text).and_then(|()| serde_yaml::from_str(text));
        let json: Json = json.map_err(|error| ValueError::LogRotation {
            text: text.to_owned(),
            why: error.to_string(),
        })?;
        let default = Self::default();
        let size = json.maxsize.filter(|size| *size > 0);
        Ok(Self {
            size_mib_max: size.unwrap_or(default.size_mib_max),
            age_days_max: json.maxage.unwrap_or(default.age_days_max),
            backups_max: json.maxbackups.unwrap_or(default.backups_max),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outputs_are_text_or_a_list() {
        let both = LogOutputs(vec![LogOutput::Stderr, LogOutput::File("/a.log".into())]);
        assert_eq!("default, /a.log,stderr".parse(), Ok(both.clone()));
        for yaml in ["stderr,/a.log", "[stderr, /a.log]"] {
            let read: LogOutputs = serde_yaml::from_str(yaml).expect(yaml);
            assert_eq!(read, both);
        }
        assert_eq!(both.to_string(), "stderr,/a.log");
    }

    #[test]
    fn rotation_is_read_from_the_json_of_etcd() {
        let json = r#"{"maxsize": 5, "maxage": 0, "maxbackups": 3, "localtime": false}"#;
        let rotation: LogRotation = json.parse().expect("valid");
        assert_eq!((rotation.size_mib_max, rotation.backups_max), (5, 3));
        assert_eq!(rotation.to_string().parse(), Ok(rotation));
        assert!("{maxsize".parse::<LogRotation>().is_err());
        assert!(r#"{"maxsize": "large"}"#.parse::<LogRotation>().is_err());
    }

    #[test]
    fn only_a_single_file_can_be_rotated() {
        let with = |outputs: &str| LogConfig {
            outputs: outputs.parse::<LogOutputs>().expect("valid").0,
            rotation: Some(LogRotation::default()),
            level: LogLevel::Info,
            format: LogFormat::Json,
        };
        assert_eq!(with("stderr,/a.log").validate(), Ok(()));
        for (outputs, files) in [("stderr", 0), ("/a.log,/b.log", 2)] {
            let refused = Err(ConfigError::LogRotation { files });
            assert_eq!(with(outputs).validate(), refused);
        }
    }
}
