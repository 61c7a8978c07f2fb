//! The facts for the [audit log](crate::api::audit) that neither a request nor its response has.

use std::sync::{Arc, Mutex, PoisonError};

use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::KafkaString;

/// Goes with a request, and with its call to the controller. The default is that of a request which is not audited.
#[derive(Clone, Debug, Default)]
pub struct Witness(Option<Arc<Mutex<Facts>>>);

#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// The state on which the controller has decided last. Another request may have changed it since this one came.
    pub(crate) image: Option<Arc<MetadataImage>>,
    /// A controller has answered the forwarded request, and has its entries.
    pub(crate) is_delegated: bool,
    /// An earlier attempt has reached a controller, and has got no result.
    pub(crate) is_repeated: bool,
    /// In the order of the request.
    pub(crate) resources: Vec<Resource>,
}

impl Facts {
    pub(crate) fn is_left_to_controller(&self) -> bool {
        self.is_delegated && !self.is_repeated
    }
}

#[derive(Debug)]
pub(crate) struct Resource {
    /// Its name in the metadata, if the request has another or none.
    pub(crate) name: KafkaString,
    /// This node has answered for it, and has not forwarded it.
    pub(crate) is_local: bool,
}

impl Witness {
    pub(crate) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    pub(crate) fn note(&self, note: impl FnOnce(&mut Facts)) {
        if let Some(facts) = &self.0 {
            note(&mut facts.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    pub(crate) fn take(&self) -> Facts {
        let mut taken = Facts::default();
        self.note(|facts| std::mem::swap(facts, &mut taken));
        taken
    }
}
