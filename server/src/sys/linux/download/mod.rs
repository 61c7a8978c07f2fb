//! Small documents that other machines publish by HTTP and HTTPS.

mod https;

use std::fmt::Display;
use std::fs;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use corelane_core::security::stores::read_trust_store;
use ureq::Agent;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

use self::https::HttpsConnector;
use crate::sys::Download;

/// Where distributions keep the certificates of public authorities.
const AUTHORITIES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// Downloads a document, with retries for as long as `request` allows.
pub(crate) fn download(request: &Download) -> io::Result<Vec<u8>> {
    let agent = agent(request)?;
    let deadline = Instant::now() + Duration::from_millis(request.retry_ms_max);
    let mut pause = Duration::from_millis(request.retry_ms);
    loop {
        let failed = match get(&agent, request) {
            Ok(document) => return Ok(document),
            Err(error) => error,
        };
        if Instant::now() + pause > deadline {
            return Err(failed);
        }
        thread::sleep(pause);
        pause *= 2;
    }
}

fn agent(request: &Download) -> io::Result<Agent> {
    let config = Agent::config_builder()
        .timeout_global(Some(Duration::from_millis(request.timeout_ms)))
        // Open only the URL that the operator has allowed.
        .max_redirects(0)
        .proxy(None)
        .build();
    if !request.url.starts_with("https:") {
        return Ok(config.new_agent());
    }
    let connector = ().chain(TcpConnector::default()).chain(HttpsConnector::new(trusted(request)?)?);
    Ok(Agent::with_parts(config, connector, DefaultResolver::default()))
}

fn get(agent: &Agent, request: &Download) -> io::Result<Vec<u8>> {
    let mut response = agent.get(&request.url).call().map_err(io::Error::other)?;
    if response.status().is_redirection() {
        let status = response.status();
        return Err(io::Error::other(format!(
            "the server answers {status}; redirects are not followed, so name the target"
        )));
    }
    if !response.status().is_success() {
        return Err(io::Error::other(format!("the server answers {}", response.status())));
    }
    let body = response.body_mut().with_config().limit(request.bytes_max);
    body.read_to_vec().map_err(io::Error::other)
}

/// The entries of the trust store that verifies the server.
fn trusted(request: &Download) -> io::Result<Vec<Vec<u8>>> {
    let (path, password) = match &request.trust_store {
        Some(store) => (store.path.as_str(), store.password.as_deref()),
        None => {
            (AUTHORITIES.into_iter().find(|path| fs::exists(path).unwrap_or_default()).unwrap_or(AUTHORITIES[0]), None)
        }
    };
    let unusable = |why: &dyn Display| io::Error::other(format!("the trust store {path} cannot be used: {why}"));
    let bytes = fs::read(path).map_err(|error| unusable(&error))?;
    read_trust_store(&bytes, password).map_err(|why| unusable(&why))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers one connection after the other.
    fn server(answers: Vec<String>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for answer in answers {
                let (mut socket, _) = listener.accept().unwrap();
                assert!(socket.read(&mut [0; 4_096]).unwrap() > 0);
                socket.write_all(answer.as_bytes()).unwrap();
            }
        });
        format!("http://{address}/keys")
    }

    fn answer(status: &str, body: &str) -> String {
        format!(
            "HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\nLocation: /other\r\n\r\n{body}",
            body.len()
        )
    }

    fn fetch(answers: Vec<String>, retry_ms_max: u64) -> io::Result<Vec<u8>> {
        let url = server(answers);
        download(&Download { url, trust_store: None, bytes_max: 10, timeout_ms: 5_000, retry_ms: 1, retry_ms_max })
    }

    #[test]
    fn a_document_comes_whole_or_not_at_all() {
        assert_eq!(fetch(vec![answer("200 OK", "0123456789")], 0).unwrap(), b"0123456789");
        assert_eq!(fetch(vec![answer("500 Oops", ""), answer("200 OK", "later")], 10_000).unwrap(), b"later");
        for (given, expected) in [
            (answer("200 OK", "0123456789x"), "limit"),
            (answer("404 No", ""), "404"),
            (answer("302 Found", ""), "302"),
        ] {
            let error = fetch(vec![given.clone()], 0).unwrap_err().to_string();
            assert!(error.contains(expected), "{given}: {error}");
        }
    }
}
