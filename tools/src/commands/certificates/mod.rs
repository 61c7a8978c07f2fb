//! `corelane certificates`: a certificate authority for development, with certificates for a broker and its clients.

mod settings;

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use corelane_core::base::Uuid;
use corelane_core::security::certificates::subject_name;
use corelane_core::security::stores::{PrivateKey, read_key_store, write_key_store, write_trust_store};
use rcgen::{Issuer, KeyPair};

use crate::authority::{Authority, TRUST_STORE_PASSWORD, parse_host, pem, store_random, unsigned};
use crate::support::failure::Failure;
use crate::support::output::line;
use crate::support::random::random_bits;
use crate::support::value_error::ValueError;

/// The authority's validity, long enough never to need renewal during development.
const AUTHORITY_DAYS: u32 = 3_650;
const AUTHORITY_NAME: &str = "Corelane development CA";
/// File modes. Only their owner may read keys.
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// Arguments of `corelane certificates`.
#[derive(Args, Debug)]
pub struct Certificates {
    /// Directory for the files. If it already has an authority, that one signs the new certificates.
    directory: PathBuf,
    /// A name or address by which clients reach the broker; may be given several times. The first one is advertised
    /// [default: localhost, unless a broker certificate exists].
    #[arg(long, value_name = "HOST", value_parser = parse_host)]
    host: Vec<String>,
    /// Create a client certificate, which the broker maps to User:NAME; may be given several times.
    #[arg(long, value_name = "NAME", value_parser = parse_client)]
    client: Vec<String>,
    /// Days for which certificates are valid.
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

fn parse_client(text: &str) -> Result<String, ValueError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '@');
    match text {
        "ca" | "broker" | "client" => Err(ValueError::ReservedClientName),
        _ if text.is_empty() || text.starts_with(['.', '-']) || !text.chars().all(is_plain) => {
            Err(ValueError::InvalidClientName)
        }
        _ => Ok(text.to_owned()),
    }
}

struct NewFile {
    name: String,
    contents: Vec<u8>,
    mode: u32,
}

impl NewFile {
    fn new(name: impl Into<String>, contents: impl Into<Vec<u8>>, mode: u32) -> Self {
        Self { name: name.into(), contents: contents.into(), mode }
    }
}

impl Certificates {
    /// Creates the files. Writes none if one of them exists.
    pub fn run(&self) -> Result<(), Failure> {
        let directory = std::path::absolute(&self.directory)?;
        std::fs::create_dir_all(&directory).map_err(|error| of_path(&directory, &error))?;
        let mut files = Vec::new();
        let authority = match read_authority(&directory)? {
            Some(authority) => authority,
            None => create_authority(&mut files)?,
        };

        let is_new = !files.is_empty();
        let hosts = if is_new && self.host.is_empty() { vec!["localhost".to_owned()] } else { self.host.clone() };
        if let Some(advertised) = hosts.first() {
            let broker = authority.issue("broker", &hosts, self.days)?;
            files.push(NewFile::new("broker.pem", authority.key_store_pem(&broker), SECRET));
            // A renewal of the certificate keeps the existing settings.
            if !directory.join("broker.properties").exists() {
                files.push(NewFile::new("broker.properties", settings::of_broker(&directory, advertised), PUBLIC));
            }
        }
        if is_new {
            files.push(NewFile::new("client.properties", settings::of_java_client(&directory, None), PUBLIC));
            files.push(NewFile::new("client.conf", settings::of_librdkafka(&directory, None), PUBLIC));
        }
        for name in &self.client {
            let client = authority.issue(name, &[], self.days)?;
            let password = Uuid::from_random(random_bits()?).to_string();
            let chain: [&[u8]; 2] = [&client.certificate, &authority.certificate];
            let store = write_key_store(name, &client.key, &chain, &password, &store_random()?);
            files.push(NewFile::new(format!("{name}.pem"), authority.key_store_pem(&client), SECRET));
            files.push(NewFile::new(format!("{name}.p12"), store, SECRET));
            let java = settings::of_java_client(&directory, Some((name, &password)));
            files.push(NewFile::new(format!("{name}.properties"), java, SECRET));
            files.push(NewFile::new(format!("{name}.conf"), settings::of_librdkafka(&directory, Some(name)), PUBLIC));
        }
        if files.is_empty() {
            return Err(Failure::new(format!("{} has an authority already", directory.display()))
                .remedy("Say what it signs: --client NAME, or --host HOST for a broker."));
        }
        write_all(&directory, &files)?;
        self.print_summary(&directory, &files, hosts.first())
    }

    fn print_summary(&self, directory: &Path, files: &[NewFile], host: Option<&String>) -> Result<(), Failure> {
        let names: Vec<&str> = files.iter().map(|file| file.name.as_str()).collect();
        line(format!("Created in {}: {}", directory.display(), names.join(", ")))?;
        let client = self.client.first().map_or("client", String::as_str);
        let path = |name: &str| self.directory.join(name).display().to_string();
        let address = format!("{}:{}", host.map_or("HOST", String::as_str), settings::PORT);
        line("")?;
        if host.is_some() {
            line(format!("  corelane start --config {}", path("broker.properties")))?;
        }
        let properties = path(&format!("{client}.properties"));
        line(format!("  corelane topics list --bootstrap-server {address} --command-config {properties}"))?;
        line(format!("  kcat -b {address} -F {} -L", path(&format!("{client}.conf"))))
    }
}

fn of_path(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}

/// Writes the files, unless one of them exists.
fn write_all(directory: &Path, files: &[NewFile]) -> Result<(), Failure> {
    let there: Vec<&str> =
        files.iter().map(|file| file.name.as_str()).filter(|name| directory.join(name).exists()).collect();
    if !there.is_empty() {
        let names = there.join(", ");
        return Err(Failure::new(format!("{} has these files already: {names}", directory.display()))
            .remedy("Remove them if they are to be made anew, or name another directory."));
    }
    for NewFile { name, contents, mode } in files {
        let path = directory.join(name);
        let created = OpenOptions::new().write(true).create_new(true).mode(*mode).open(&path);
        created.and_then(|mut file| file.write_all(contents)).map_err(|error| of_path(&path, &error))?;
    }
    Ok(())
}

/// Creates an authority and adds its files to `files`.
fn create_authority(files: &mut Vec<NewFile>) -> Result<Authority, Failure> {
    let key = KeyPair::generate().map_err(unsigned)?;
    let params = Authority::params(AUTHORITY_NAME, AUTHORITY_DAYS)?;
    let certificate = params.self_signed(&key).map_err(unsigned)?.der().to_vec();
    let store = write_trust_store("ca", std::slice::from_ref(&certificate), TRUST_STORE_PASSWORD, &store_random()?);
    files.push(NewFile::new("ca.pem", pem("CERTIFICATE", &certificate), PUBLIC));
    files.push(NewFile::new("ca.key", pem("PRIVATE KEY", key.serialized_der()), SECRET));
    files.push(NewFile::new("ca.p12", store, PUBLIC));
    Ok(Authority { issuer: Issuer::new(params, key), certificate })
}

/// Loads the authority that this command created in a directory, if any.
fn read_authority(directory: &Path) -> Result<Option<Authority>, Failure> {
    let (key, certificate) = (directory.join("ca.key"), directory.join("ca.pem"));
    if !key.exists() && !certificate.exists() {
        return Ok(None);
    }
    let read = |path: &Path| std::fs::read(path).map_err(|error| of_path(path, &error));
    let store = [read(&key)?, read(&certificate)?].concat();
    let foreign = || {
        Failure::new(format!("{}: no authority that this command has made", certificate.display()))
            .remedy("Name another directory, or sign certificates with the tool that made this one.")
    };
    let entry = read_key_store(&store, None, None)
        .map_err(|why| Failure::new(format!("{} and ca.pem: {why}", key.display())))?;
    let certificate = entry.chain.into_iter().next().ok_or_else(foreign)?;
    let PrivateKey::Pkcs8(der) = entry.key else { return Err(foreign()) };
    if subject_name(&certificate).is_none_or(|name| name != format!("CN={AUTHORITY_NAME}")) {
        return Err(foreign());
    }
    let key = KeyPair::try_from(der).map_err(|_| foreign())?;
    Ok(Some(Authority { issuer: Issuer::new(Authority::params(AUTHORITY_NAME, AUTHORITY_DAYS)?, key), certificate }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificates(directory: &Path, host: &[&str], client: &[&str]) -> Certificates {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        Certificates { directory: directory.to_owned(), host: texts(host), client: texts(client), days: 10 }
    }

    #[test]
    fn what_is_there_stays() {
        let directory = tempfile::tempdir().unwrap();
        certificates(directory.path(), &[], &["ann"]).run().unwrap();
        let read = |name: &str| std::fs::read(directory.path().join(name)).unwrap();
        let (authority, ann) = (read("ca.pem"), read("ann.pem"));
        let refused = certificates(directory.path(), &[], &["bob", "ann"]).run().unwrap_err().to_string();
        assert!(refused.contains("ann.pem") && !refused.contains("bob.pem"), "{refused}");
        assert!(!directory.path().join("bob.pem").exists());
        certificates(directory.path(), &[], &["bob"]).run().unwrap();
        assert!((read("ca.pem"), read("ann.pem")) == (authority.clone(), ann));
        assert!(read_key_store(&read("bob.pem"), None, None).unwrap().chain.len() == 2);

        let foreign = rcgen::generate_simple_self_signed(["x".to_owned()]).unwrap();
        std::fs::write(directory.path().join("ca.pem"), pem("CERTIFICATE", foreign.cert.der())).unwrap();
        std::fs::write(directory.path().join("ca.key"), pem("PRIVATE KEY", foreign.signing_key.serialized_der()))
            .unwrap();
        let refused = certificates(directory.path(), &[], &["eve"]).run().unwrap_err().to_string();
        assert!(refused.contains("no authority that this command has made"), "{refused}");
    }

    #[test]
    fn names_and_hosts_that_cannot_be_are_refused() {
        for host in ["", "broker:9092", "http://broker", "a b"] {
            assert!(parse_host(host).is_err(), "{host}");
        }
        for host in ["localhost", "::1", "*.example.org"] {
            assert!(parse_host(host).is_ok(), "{host}");
        }
        for client in ["", "ca", "broker", "../x", ".x", "a,b"] {
            assert!(parse_client(client).is_err(), "{client}");
        }
    }
}
