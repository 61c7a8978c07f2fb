//! The join file: the id of a cluster and one of its authorities. Anybody who has it can become a member.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use corelane_core::text_file::decode_text;
use corelane_tools::authority::cluster::ClusterAuthority;
use corelane_tools::storage::member::directory::Directory;
use corelane_tools::support::durable_file::write_secret;
use corelane_tools::support::failure::Failure;
use corelane_tools::support::output::note;

const CLUSTER_ID: &str = "cluster.id=";

pub(super) struct JoinFile {
    pub(super) cluster_id: String,
    pub(super) authority: ClusterAuthority,
    /// The certificates of the other authorities. There are none before the first key rotation.
    pub(super) others: Vec<Vec<u8>>,
}

impl JoinFile {
    pub(super) fn new(cluster_id: &str, authority: ClusterAuthority) -> Self {
        Self { cluster_id: cluster_id.to_owned(), authority, others: Vec::new() }
    }

    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display();
        let failed = |why: &dyn std::fmt::Display| {
            Failure::new(format!("{name}: {why}"))
                .remedy("Name a copy of the join.key in the first data directory of a member.")
        };
        let bytes = fs::read(path).map_err(|error| failed(&error))?;
        let text = decode_text(&bytes).map_err(|error| failed(&error))?;
        let file = Self::parse(&text).ok_or_else(|| failed(&"it is no join file"))?;
        if fs::metadata(path)?.permissions().mode() & 0o077 != 0 {
            note(format!("corelane: other users can read {name}, and so join the cluster; run `chmod 600 {name}`"));
        }
        Ok(file)
    }

    /// The file of that name in a member's directory, if it is a join file.
    pub(super) fn kept_in(directory: &Directory, name: &str) -> Option<Self> {
        Self::parse(&decode_text(&fs::read(directory.path.join(name)).ok()?).ok()?)
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), Failure> {
        write_secret(path, self.to_text())
    }

    /// The certificates that a new node trusts.
    pub(super) fn trusted(&self) -> Vec<Vec<u8>> {
        std::iter::once(self.authority.certificate()).chain(&self.others).cloned().collect()
    }

    pub(super) fn trusting(self, all: &[Vec<u8>]) -> Self {
        Self { others: all.iter().filter(|it| *it != self.authority.certificate()).cloned().collect(), ..self }
    }

    fn parse(text: &str) -> Option<Self> {
        // A file that was pasted may be indented.
        let text = text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let (head, stores) = text.split_at(text.find("-----BEGIN")?);
        let cluster_id = head.lines().find_map(|line| line.strip_prefix(CLUSTER_ID))?.trim().to_owned();
        let (authority, others) = ClusterAuthority::parse(stores)?;
        Some(Self { cluster_id, authority, others }).filter(|it| !it.cluster_id.is_empty())
    }

    fn to_text(&self) -> String {
        format!(
            "# For `corelane start --join`. Keep it secret: it gives full control of the cluster.\n{CLUSTER_ID}{}\n{}",
            self.cluster_id,
            self.authority.secret_pem(&self.others)
        )
    }
}
