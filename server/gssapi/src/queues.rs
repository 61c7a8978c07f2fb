//! Runs calls of the library on threads of their own. A call may wait half a minute for a silent KDC, and cannot be
//! cancelled.
//!
//! Each key has a queue, and a thread while that is not empty. So one node without a ticket delays no login elsewhere.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use corelane_core::limits::{KERBEROS_STALL_MS, KERBEROS_THREADS_MAX, KERBEROS_WAITING_MAX};
use corelane_core::security::kerberos::KerberosError;

/// Does its work, or else reports the error that it is given.
pub(crate) type Job = Box<dyn FnOnce(Result<(), KerberosError>) + Send>;

struct Queue {
    jobs: VecDeque<Job>,
    /// When the running job began.
    busy_since: Instant,
}

pub(crate) struct Queues<K> {
    queues: Mutex<BTreeMap<K, Queue>>,
    /// The likely cause of a slow job.
    slow_part: &'static str,
}

impl<K: Clone + Ord + Send> Queues<K> {
    pub(crate) const fn new(slow_part: &'static str) -> Self {
        Self { queues: Mutex::new(BTreeMap::new()), slow_part }
    }

    /// Never blocks. A job that finds no room gets its error at once.
    pub(crate) fn submit(&'static self, key: K, job: Job) {
        let mut queues = self.lock();
        let threads = queues.len();
        let refusal = match queues.get_mut(&key) {
            Some(queue) if is_stall(queue.busy_since) => self.stalled(),
            Some(queue) if queue.jobs.len() < KERBEROS_WAITING_MAX => return queue.jobs.push_back(job),
            None if threads < KERBEROS_THREADS_MAX => {
                let own_key = key.clone();
                match thread::Builder::new().name("corelane-krb5".to_owned()).spawn(move || self.run(&own_key)) {
                    Ok(_) => return drop(queues.insert(key, Queue { jobs: [job].into(), busy_since: Instant::now() })),
                    Err(error) => KerberosError::retriable(format!("no thread for Kerberos can be started: {error}")),
                }
            }
            _ => KerberosError::retriable("too many logins wait for Kerberos".to_owned()),
        };
        drop(queues);
        job(Err(refusal));
    }

    /// Fails the jobs that wait behind the running one.
    pub(crate) fn fail_waiting(&self, key: &K, error: &KerberosError) {
        let waiting = self.lock().get_mut(key).map(|queue| std::mem::take(&mut queue.jobs));
        waiting.into_iter().flatten().for_each(|job| job(Err(error.clone())));
    }

    fn run(&self, key: &K) {
        loop {
            let mut queues = self.lock();
            let next = queues.get_mut(key).and_then(|queue| {
                queue.busy_since = Instant::now();
                queue.jobs.pop_front()
            });
            let Some(job) = next else { return drop(queues.remove(key)) };
            drop(queues);
            job(Ok(()));
        }
    }

    fn stalled(&self) -> KerberosError {
        KerberosError::retriable(format!("Kerberos has waited more than {KERBEROS_STALL_MS} ms for {}", self.slow_part))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<K, Queue>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_stall(busy_since: Instant) -> bool {
    busy_since.elapsed() > Duration::from_millis(KERBEROS_STALL_MS)
}

#[cfg(test)]
mod tests {
    use std::sync::{RwLock, mpsc};

    use super::*;

    #[test]
    fn a_full_or_stalled_queue_answers_at_once_and_delays_no_other() {
        static QUEUES: Queues<usize> = Queues::new("the KDC");
        static GATE: RwLock<()> = RwLock::new(());
        let submit = |key, is_slow: bool| {
            let (sender, receiver) = mpsc::channel();
            let job = move |admitted: Result<(), KerberosError>| {
                let waits = is_slow && admitted.is_ok();
                sender.send(admitted.map_err(|error| error.message)).unwrap();
                drop(waits.then(|| GATE.read()));
            };
            QUEUES.submit(key, Box::new(job));
            receiver
        };
        let set_busy_since = |key, since| QUEUES.lock().get_mut(&key).unwrap().busy_since = since;
        let closed = GATE.write();
        submit(0, true).recv().unwrap().unwrap();
        set_busy_since(0, Instant::now() + Duration::from_secs(3_600));
        let waiting: Vec<_> = (0..KERBEROS_WAITING_MAX).map(|_| submit(0, false)).collect();
        assert!(submit(0, false).try_recv().unwrap().unwrap_err().contains("too many logins"));
        set_busy_since(0, Instant::now() - Duration::from_millis(KERBEROS_STALL_MS + 1));
        assert!(submit(0, false).try_recv().unwrap().unwrap_err().ends_with("for the KDC"));
        (1..KERBEROS_THREADS_MAX).for_each(|key| submit(key, true).recv().unwrap().unwrap());
        assert!(submit(KERBEROS_THREADS_MAX, false).try_recv().unwrap().is_err());
        drop(closed);
        assert!(waiting.iter().all(|answer| answer.recv().unwrap().is_ok()));
    }
}
