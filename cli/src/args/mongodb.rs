//! The options that name the MongoDB to which the ledger is exported.

use std::path::PathBuf;

use clap::{Arg, Args};
use raftery_console::Mongodb;
use raftery_export::MongodbTls;

#[derive(Debug, Args)]
pub(crate) struct MongodbArgs {
    /// A file that contains the connection string of the MongoDB to which the ledger is exported.
    #[arg(long, value_name = "FILE")]
    mongodb_uri_file: Option<PathBuf>,
    /// The CA bundle that verifies MongoDB's certificate. It enables TLS [default: public CAs].
    #[arg(long, value_name = "FILE", requires = "mongodb_uri_file")]
    mongodb_ca_file: Option<PathBuf>,
    /// A file with the client certificate for MongoDB and its private key. It enables TLS.
    #[arg(long, value_name = "FILE", requires = "mongodb_uri_file")]
    mongodb_cert_key_file: Option<PathBuf>,
}

impl MongodbArgs {
    pub(crate) fn into_settings(self) -> Option<Mongodb> {
        let tls = MongodbTls {
            is_required: false,
            ca_file: self.mongodb_ca_file,
            cert_key_file: self.mongodb_cert_key_file,
        };
        let uri_file = self.mongodb_uri_file?;
        Some(Mongodb { uri_file, tls })
    }
}

/// `tail` and `why` ignore the variable, because they must work while MongoDB is down.
pub(super) fn with_uri_variable(arg: Arg) -> Arg {
    arg.env("RAFTERY_LEDGER_MONGODB_URI_FILE")
}
