//! The group load: many groups whose members join, restart and leave. They use the group protocol only, and fetch
//! nothing.
//!
//! Each member is a thread with its own connection. A classic group is stable when all its members have an assignment
//! of the same generation, and that generation includes them all. A group of the consumer protocol is stable when all
//! members have the same epoch, and all partitions are evenly assigned.

mod consumer_member;
pub(crate) mod link;
mod member;

use std::cell::Cell;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use consumer_member::ConsumerMember;
use corelane_core::protocol::messages::MetadataRequest;
use corelane_core::protocol::messages::metadata_request::MetadataRequestTopic;
pub use link::Access;
use link::Link;
use member::{Member, MemberStatus, Order};

/// Stack of a member's thread.
const STACK_BYTES: usize = 256 * 1024;
const CLIENT_ID: &str = "corelane-perf";
const METADATA_VERSION: i16 = 9;
/// How often the main thread checks the groups.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The settings of a group load.
#[derive(Clone, Debug)]
pub struct GroupLoad {
    /// A broker, `host:port`.
    pub address: String,
    pub access: Access,
    pub groups: usize,
    /// Members of each group.
    pub members: usize,
    /// The prefix of the group ids.
    pub prefix: String,
    /// `session.timeout.ms` of the members.
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms` of the members. It bounds the time in which they notice a rebalance.
    pub heartbeat_interval: Duration,
    /// With a topic, members subscribe to it with the consumer protocol (KIP-848), and the broker sets the session
    /// timeout and heartbeat interval. Without one, they use the classic protocol and own no partitions.
    pub topic: Option<String>,
    /// Time that each phase may take.
    pub patience: Duration,
}

/// The durations of the phases of a group load.
#[derive(Clone, Copy, Debug)]
pub struct GroupReport {
    /// From the first join until every group was stable. All members had connected before.
    pub joined: Duration,
    /// From the restart of one member in each group until every group was stable again.
    pub rolled: Duration,
    /// From the start of a rolling restart until every group was stable. In each group, a member leaves and rejoins
    /// when the previous one is back.
    pub restarted: Duration,
    /// The part of `restarted` after the last member was back.
    pub settled: Duration,
    /// From the order to leave until the last member had its response.
    pub left: Duration,
    pub requests: u64,
}

/// Runs the load. Calls `stable` once all groups are stable, before any member restarts.
///
/// # Errors
/// A member lost its connection or got a non-retriable error, or a phase timed out.
pub fn run(load: &GroupLoad, stable: impl FnOnce()) -> io::Result<GroupReport> {
    let names: Vec<String> = (0..load.groups).map(|group| format!("{}{group}", load.prefix)).collect();
    let status: Vec<Vec<MemberStatus>> =
        names.iter().map(|_| std::iter::repeat_with(MemberStatus::default).take(load.members).collect()).collect();
    let partitions = load.topic.as_deref().map(|topic| partitions_of(load, topic)).transpose()?;
    let is_stable = |group: &[MemberStatus]| is_stable(group, partitions);
    let requests = AtomicU64::new(0);
    let failure = Mutex::new(None);
    // Connects sequentially, before the timing starts. A broker resets some connections if thousands open at once.
    let mut lives: Vec<Vec<Life<'_>>> = Vec::new();
    for (name, status) in names.iter().zip(&status) {
        let of_group = status.iter().enumerate();
        lives.push(
            of_group
                .map(|(number, status)| connect(load, (name, number), status, &requests))
                .collect::<Result<_, _>>()?,
        );
    }
    thread::scope(|scope| {
        let mut orders: Vec<Vec<Sender<Order>>> = Vec::new();
        let begun = Instant::now();
        for of_group in lives {
            let mut orders_of_group = Vec::new();
            for life in of_group {
                let (sender, receiver) = channel();
                let failure = &failure;
                let live = move || {
                    if let Err(error) = life(&receiver) {
                        failure.lock().expect("nobody panics with it").get_or_insert(error);
                    }
                };
                thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, live)?;
                orders_of_group.push(sender);
            }
            orders.push(orders_of_group);
        }
        let wait = |what: &str, is_done: &dyn Fn() -> bool| -> io::Result<Duration> {
            let begun = Instant::now();
            while !is_done() {
                if let Some(error) = failure.lock().expect("nobody panics with it").take() {
                    return Err(error);
                }
                if begun.elapsed() > load.patience {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, format!("not everybody {what} in time")));
                }
                thread::sleep(CHECK_INTERVAL);
            }
            Ok(begun.elapsed())
        };
        wait("joined", &|| status.iter().all(|group| is_stable(group)))?;
        let joined = begun.elapsed();
        stable();

        let generations: Vec<i32> = status.iter().map(|group| generation(group)).collect();
        for group in &orders {
            order(&group[..1], Order::ComeBack);
        }
        let again = |(group, before): (&Vec<MemberStatus>, &i32)| is_stable(group) && generation(group) > *before;
        let rolled = wait("came back", &|| status.iter().zip(&generations).all(again))?;

        let restarting = Instant::now();
        let restarts: Vec<Restart<'_>> =
            status.iter().zip(&orders).map(|(status, orders)| Restart::of(status, orders)).collect();
        // `count` does not short-circuit, so every group advances in each pass.
        wait("was restarted", &|| restarts.iter().filter(|restart| !restart.advance()).count() == 0)?;
        let settled = wait("settled after the restart", &|| status.iter().all(|group| is_stable(group)))?;
        let restarted = restarting.elapsed();

        let leaving = Instant::now();
        for group in &orders {
            order(group, Order::Leave);
        }
        drop(orders);
        let left = Duration::ZERO;
        Ok((GroupReport { joined, rolled, restarted, settled, left, requests: 0 }, leaving))
    })
    .and_then(|(report, leaving)| {
        let left = leaving.elapsed();
        match failure.into_inner().expect("nobody panics with it") {
            Some(error) => Err(error),
            None => Ok(GroupReport { left, requests: requests.load(Ordering::Relaxed), ..report }),
        }
    })
}

/// The body of a connected member's thread.
type Life<'a> = Box<dyn FnOnce(&Receiver<Order>) -> io::Result<()> + Send + 'a>;

/// Connects member `number` of group `name` to its coordinator.
fn connect<'a>(
    load: &'a GroupLoad,
    (name, number): (&str, usize),
    status: &'a MemberStatus,
    requests: &'a AtomicU64,
) -> io::Result<Life<'a>> {
    Ok(match load.topic.as_deref() {
        None => {
            let member = Member::connect(load, name, status, requests)?;
            Box::new(|orders| member.run(orders))
        }
        Some(topic) => {
            let member = ConsumerMember::connect(load, (name, number), topic, status, requests)?;
            Box::new(|orders| member.run(orders))
        }
    })
}

/// The rolling restart of one group.
struct Restart<'a> {
    status: &'a [MemberStatus],
    orders: &'a [Sender<Order>],
    /// Each member's rejoin count before the restart.
    returns: Vec<u32>,
    /// The number of members that were ordered to restart.
    restarted: Cell<usize>,
}

impl<'a> Restart<'a> {
    fn of(status: &'a [MemberStatus], orders: &'a [Sender<Order>]) -> Self {
        let returns = status.iter().map(|member| member.returns.load(Ordering::Acquire)).collect();
        Self { status, orders, returns, restarted: Cell::new(0) }
    }

    /// Restarts the next member if the previous one is back. Returns whether all are back.
    fn advance(&self) -> bool {
        let restarted = self.restarted.get();
        let is_back = |member: usize| self.status[member].returns.load(Ordering::Acquire) > self.returns[member];
        if restarted > 0 && !is_back(restarted - 1) {
            return false;
        }
        if restarted == self.orders.len() {
            return true;
        }
        order(&self.orders[restarted..=restarted], Order::ComeBack);
        self.restarted.set(restarted + 1);
        false
    }
}

/// Ignores members that have ended. Their errors are reported elsewhere.
fn order(members: &[Sender<Order>], order: Order) {
    for member in members {
        let _ = member.send(order);
    }
}

fn generation(group: &[MemberStatus]) -> i32 {
    group.first().map_or(-1, |member| member.generation.load(Ordering::Acquire))
}

/// Whether a group is stable; `partitions` are those that its members share in the consumer protocol.
fn is_stable(group: &[MemberStatus], partitions: Option<usize>) -> bool {
    let first = generation(group);
    let same = group.iter().all(|member| member.generation.load(Ordering::Acquire) == first);
    let sizes = group.iter().map(|member| usize::try_from(member.size.load(Ordering::Acquire)).unwrap_or(0));
    let sizes: Vec<usize> = sizes.collect();
    let (most, least) = (sizes.iter().max().copied().unwrap_or(0), sizes.iter().min().copied().unwrap_or(0));
    let is_whole = match partitions {
        None => most == group.len(),
        // The sum is not enough: one member may own all partitions before the others get their share.
        Some(partitions) => sizes.iter().sum::<usize>() == partitions && most <= least + 1,
    };
    first >= 0 && same && is_whole
}

fn partitions_of(load: &GroupLoad, topic: &str) -> io::Result<usize> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(topic.to_owned().into()), ..Default::default() }]),
        ..Default::default()
    };
    let answer = Link::open(&load.address, CLIENT_ID, &load.access)?.call(METADATA_VERSION, &request)?;
    match answer.topics.first() {
        Some(found) if found.error_code.is_none() => Ok(found.partitions.len()),
        _ => Err(io::Error::other(format!("there is no topic {topic}; create it first"))),
    }
}
