//! The object store of tiered storage: one bucket that outlives all machines.
//!
//! A call takes effect at one instant, whether its sender still lives or not. The bucket draws from a generator of its
//! own, and only when it is called, so it changes no run without tiered storage.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::record::Batches;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};

use crate::executor::{Executor, Group, Slot};
use crate::machine::{Machine, Process};
use crate::random::Random;
use crate::sys::SimulatedFile;

/// Typical time for each direction.
const WAY_NS: u64 = 3_000_000;
/// Time after which a call without progress fails.
const TIMEOUT_NS: u64 = 6_000_000_000;
/// Longest delay of an effect whose sender has given up or died.
const LATE_NS_MAX: u64 = 4_000_000_000;

/// A way in which a call goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreTrouble {
    /// It fails at once. A deletion may have removed some of its objects.
    Refusal(StoreFault),
    /// It fails after its timeout, without effect.
    Hang,
    /// It takes effect, and fails.
    LostAnswer,
    /// It fails, and takes effect seconds later.
    LateEffect,
    /// It takes seconds, and succeeds.
    Slowness,
}

/// A step of a broker that checks must judge before it has an effect.
#[derive(Clone, Copy)]
pub(crate) enum Event<'a> {
    /// A local segment is about to leave its log.
    LocalRemoval {
        path: &'a Path,
    },
    /// An upload begins. `synced` is its file as the device has it.
    Upload {
        key: &'a str,
        bytes: usize,
        synced: &'a [u8],
    },
    Stored {
        key: &'a str,
        contents: &'a Bytes,
    },
    Deletion {
        key: &'a str,
    },
}

type Watcher = Rc<dyn Fn(&Machine, Event<'_>)>;
type Answer = Result<Bytes, StoreError>;

/// A clone is the same bucket.
#[derive(Clone)]
pub struct Bucket {
    executor: Executor,
    state: Rc<RefCell<State>>,
}

struct State {
    objects: BTreeMap<String, Bytes>,
    /// The contents of the mount point, while the bucket is not mounted.
    mount_point: Option<BTreeMap<String, Bytes>>,
    /// Objects that appeared after their call had failed or their sender had died.
    late: BTreeSet<String>,
    troubles: Vec<Troubled>,
    watcher: Option<Watcher>,
    random: Random,
}

struct Troubled {
    /// `None` is all of them.
    machine: Option<String>,
    trouble: StoreTrouble,
    per_mille: u64,
    until: Monotonic,
}

/// A call whose file has been read.
enum Effect {
    Put { key: String, contents: Bytes },
    Get { key: String, range: Option<std::ops::Range<u64>>, bytes_max: u64 },
    Delete { keys: Vec<String> },
}

impl Bucket {
    pub(crate) fn new(executor: &Executor, random: Random) -> Self {
        let state = State {
            objects: BTreeMap::new(),
            mount_point: None,
            late: BTreeSet::new(),
            troubles: Vec::new(),
            watcher: None,
            random,
        };
        Self { executor: executor.clone(), state: Rc::new(RefCell::new(state)) }
    }

    /// Lets so many of a thousand calls go wrong for a time: those of one machine, or of all.
    pub fn trouble(&self, machine: Option<&Machine>, trouble: StoreTrouble, per_mille: u64, ms: u64) {
        let machine = machine.map(|machine| machine.name().to_owned());
        let until = self.executor.now().plus_ms(ms);
        self.state.borrow_mut().troubles.push(Troubled { machine, trouble, per_mille, until });
    }

    /// Puts an empty directory in its place until it is healed. Writes there succeed, and are lost.
    pub fn unmount(&self) {
        self.state.borrow_mut().mount_point.get_or_insert_default();
    }

    /// Ends all faults.
    pub fn heal(&self) {
        let mut state = self.state.borrow_mut();
        state.troubles.clear();
        state.mount_point = None;
    }

    /// The objects whose keys begin with `prefix`.
    #[must_use]
    pub fn objects(&self, prefix: &str) -> Vec<(String, Bytes)> {
        let state = self.state.borrow();
        let found = state.objects.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix));
        found.map(|(key, contents)| (key.clone(), contents.clone())).collect()
    }

    pub(crate) fn object(&self, key: &str) -> Option<Bytes> {
        self.state.borrow().objects.get(key).cloned()
    }

    pub(crate) fn came_late(&self, key: &str) -> bool {
        self.state.borrow().late.contains(key)
    }

    pub(crate) fn watch(&self, watcher: impl Fn(&Machine, Event<'_>) + 'static) {
        self.state.borrow_mut().watcher = Some(Rc::new(watcher));
    }

    /// Drops the watcher, which holds the machines.
    pub(crate) fn end_watch(&self) {
        let _watcher = self.state.borrow_mut().watcher.take();
    }

    pub(crate) fn announce(&self, machine: &Machine, event: Event<'_>) {
        let watcher = self.state.borrow().watcher.clone();
        watcher.inspect(|watcher| watcher(machine, event));
    }

    /// Begins a call, and returns the slot of its answer.
    pub(crate) fn call(&self, sender: &Process, call: StoreCall<SimulatedFile>) -> Slot<Answer> {
        let machine = &sender.0.machine;
        let trouble = self.draw_trouble(machine);
        self.executor.trace(format_args!("{}: bucket: {}, trouble {trouble:?}", machine.name(), describe(&call)));
        match &call {
            StoreCall::Upload { key, file, bytes, .. } => {
                let synced = machine.0.disk.borrow().durable(file.inode).to_vec();
                self.announce(machine, Event::Upload { key, bytes: in_memory(*bytes), synced: &synced });
            }
            StoreCall::Delete { keys } => keys.iter().for_each(|key| self.announce(machine, Event::Deletion { key })),
            StoreCall::Put { .. } | StoreCall::Get { .. } => {}
        }
        // After a crash, the file may no longer be what the process saw.
        let effect = read_file(machine, call);
        let answer = Slot::default();
        let answered = answer.clone();
        let sender = sender.clone();
        let bucket = self.clone();
        self.executor.spawn(Group::TEST, "call of the bucket", async move {
            let result = match effect {
                Ok(effect) => bucket.serve(&sender, effect, trouble).await,
                Err(error) => Err(error),
            };
            bucket.travel().await;
            answered.fill(result);
        });
        answer
    }

    fn draw_trouble(&self, machine: &Machine) -> Option<StoreTrouble> {
        let State { troubles, random, .. } = &mut *self.state.borrow_mut();
        troubles.retain(|it| it.until > self.executor.now());
        let mut applying = troubles.iter().filter(|it| it.machine.as_deref().is_none_or(|name| name == machine.name()));
        applying.find(|it| random.chance(it.per_mille)).map(|it| it.trouble)
    }

    fn draw(&self, draw: impl FnOnce(&mut Random) -> u64) -> u64 {
        draw(&mut self.state.borrow_mut().random)
    }

    async fn sleep_ns(&self, ns: u64) {
        self.executor.sleep_until(Group::TEST, Monotonic(self.executor.now().0 + ns)).await;
    }

    async fn travel(&self) {
        self.sleep_ns(self.draw(|random| random.latency_ns(WAY_NS))).await;
    }

    async fn serve(&self, sender: &Process, effect: Effect, trouble: Option<StoreTrouble>) -> Answer {
        let machine = &sender.0.machine;
        let no_answer = Err(StoreError::new(StoreFault::Unavailable, "the simulated bucket does not answer"));
        self.travel().await;
        // A call of a dead sender is lost, late or as usual.
        let fates = [Some(StoreTrouble::Hang), Some(StoreTrouble::LateEffect), trouble];
        let fate = if sender.0.alive.get() { trouble } else { fates[in_memory(self.draw(|random| random.below(3)))] };
        match fate {
            None => self.apply(machine, effect),
            Some(StoreTrouble::Refusal(fault)) => {
                if let Effect::Delete { mut keys } = effect {
                    keys.truncate(in_memory(self.draw(|random| random.below(keys.len().max(1) as u64))));
                    self.apply(machine, Effect::Delete { keys })?;
                }
                Err(StoreError::new(fault, "the simulated bucket refuses"))
            }
            Some(StoreTrouble::Hang) => {
                self.sleep_ns(TIMEOUT_NS).await;
                no_answer
            }
            Some(StoreTrouble::LostAnswer) => self.apply(machine, effect).and(no_answer),
            Some(StoreTrouble::LateEffect) => {
                self.apply_late(machine.clone(), effect);
                no_answer
            }
            Some(StoreTrouble::Slowness) => {
                self.sleep_ns(self.draw(|random| random.below(LATE_NS_MAX))).await;
                self.apply(machine, effect)
            }
        }
    }

    fn apply_late(&self, machine: Machine, effect: Effect) {
        let bucket = self.clone();
        self.executor.after(Group::TEST, self.draw(|random| random.below(LATE_NS_MAX)), move || {
            if let Effect::Put { key, .. } = &effect {
                bucket.state.borrow_mut().late.insert(key.clone());
            }
            let _unheard = bucket.apply(&machine, effect);
        });
    }

    fn apply(&self, machine: &Machine, effect: Effect) -> Answer {
        if let Effect::Put { key, contents } = &effect {
            self.announce(machine, Event::Stored { key, contents });
        }
        let State { objects, mount_point, .. } = &mut *self.state.borrow_mut();
        let objects = mount_point.as_mut().unwrap_or(objects);
        match effect {
            Effect::Put { key, contents } => drop(objects.insert(key, contents)),
            Effect::Delete { keys } => keys.iter().for_each(|key| drop(objects.remove(key))),
            Effect::Get { key, range, bytes_max } => {
                let failure = |fault, what: &str| StoreError::new(fault, format!("the object {key} {what}"));
                let object = objects.get(&key).ok_or_else(|| failure(StoreFault::NotFound, "does not exist"))?;
                let range = range.unwrap_or(0..object.len() as u64);
                if range.end > object.len() as u64 || range.end - range.start > bytes_max {
                    return Err(failure(StoreFault::Damaged, "has another size"));
                }
                return Ok(object.slice(in_memory(range.start)..in_memory(range.end)));
            }
        }
        Ok(Bytes::new())
    }
}

fn in_memory(number: u64) -> usize {
    usize::try_from(number).expect("objects fit in memory")
}

fn read_file(machine: &Machine, call: StoreCall<SimulatedFile>) -> Result<Effect, StoreError> {
    Ok(match call {
        StoreCall::Put { key, contents } => Effect::Put { key, contents },
        StoreCall::Get { key, range, bytes_max } => Effect::Get { key, range, bytes_max },
        StoreCall::Delete { keys } => Effect::Delete { keys },
        StoreCall::Upload { key, file, bytes, .. } => {
            let read = machine.0.disk.borrow_mut().try_read(file.inode, 0, in_memory(bytes));
            let contents = read.map_err(|error| StoreError::new(StoreFault::LocalFile, error.to_string()))?;
            let valid = Batches::new(contents.clone()).map_while(Result::ok).take_while(|batch| batch.is_crc_valid());
            if valid.map(|batch| batch.bytes().len()).sum::<usize>() != in_memory(bytes) {
                return Err(StoreError::new(StoreFault::LocalFile, "the segment is short, or has a corrupt batch"));
            }
            Effect::Put { key, contents }
        }
    })
}

fn describe(call: &StoreCall<SimulatedFile>) -> String {
    match call {
        StoreCall::Put { key, .. } => format!("put {key}"),
        StoreCall::Upload { key, bytes, .. } => format!("upload {bytes} bytes to {key}"),
        StoreCall::Get { key, range, .. } => format!("get {range:?} of {key}"),
        StoreCall::Delete { keys } => format!("delete {}", keys.join(" ")),
    }
}
