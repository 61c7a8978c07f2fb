//! The arithmetic of S3's signatures. Unlike the crate's own, it lets a shard run while a part is hashed.

use corelane_core::limits::STORE_STEP_BYTES;
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};
use ring::{digest, hmac};

#[derive(Debug)]
pub(super) struct Signing {
    pub(super) pause: fn(),
}

struct Digest {
    context: digest::Context,
    output: Option<digest::Digest>,
    pause: fn(),
}

struct Hmac {
    context: hmac::Context,
    output: Option<hmac::Tag>,
}

impl CryptoProvider for Signing {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return Err(unsupported()) };
        Ok(Box::new(Digest { context: digest::Context::new(&digest::SHA256), output: None, pause: self.pause }))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        let DigestAlgorithm::Sha256 = algorithm else { return Err(unsupported()) };
        Ok(Box::new(Hmac {
            context: hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)),
            output: None,
        }))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unsupported())
    }
}

impl DigestContext for Digest {
    fn update(&mut self, data: &[u8]) {
        for step in data.chunks(STORE_STEP_BYTES) {
            self.context.update(step);
            if step.len() == STORE_STEP_BYTES {
                (self.pause)();
            }
        }
    }

    fn finish(&mut self) -> Result<&[u8]> {
        let output: &digest::Digest = self.output.insert(self.context.clone().finish());
        Ok(output.as_ref())
    }
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.context.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        let output: &hmac::Tag = self.output.insert(self.context.clone().sign());
        Ok(output.as_ref())
    }
}

fn unsupported() -> Error {
    Error::NotSupported { source: "S3 signs with SHA-256 only".into() }
}
