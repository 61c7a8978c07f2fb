//! The last value of each metric that clients have sent.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, Instant};

use corelane_core::base::Uuid;
use corelane_core::limits::{TELEMETRY_CLIENT_BYTES_MAX, TELEMETRY_MEMORY_MS_MIN, TELEMETRY_VALUES_BYTES_MAX};
use corelane_core::record::codec::decompress;
use corelane_server::metrics::queries::ClientPush;
use prost::Message;

use super::labels::{self, Attributes, name_of};
use super::otlp::{DELTA, Metric, MetricsData, NumberDataPoint};

/// The prefix of the broker's own metrics.
const OWN_PREFIX: &str = "corelane_";

/// Memory of a value besides its texts. It is more than the rest of the value's line on the page.
const VALUE_BYTES: usize = 100;
/// Memory of a client, or of one of its metrics, besides its texts and values.
const MAP_BYTES: usize = 1_000;

/// A metric of one client.
#[derive(Debug)]
struct Series {
    is_counter: bool,
    /// By the text of their labels.
    values: BTreeMap<String, f64>,
}

#[derive(Debug)]
struct Pushed {
    labels: String,
    metrics: BTreeMap<String, Series>,
    /// At least the memory that it takes, and at least the length of its lines on the page.
    bytes: usize,
    /// It is gone if it has not sent anything until then.
    expires_at: Instant,
}

/// The metrics that clients have pushed.
#[derive(Debug, Default)]
pub(super) struct Values {
    clients: BTreeMap<Uuid, Pushed>,
    /// Metrics that exceeded a limit or cannot be shown, and pushes that could not be read.
    left_out: u64,
    unreadable: u64,
}

impl Values {
    /// Takes over a push.
    pub(super) fn take(&mut self, push: ClientPush, now: Instant) {
        self.forget_silent(now);
        let opened = decompress(push.codec, &push.metrics, push.bytes_max);
        let Some(data) = opened.ok().and_then(|opened| MetricsData::decode(opened.as_slice()).ok()) else {
            self.unreadable += 1;
            tracing::debug!(client = %push.client.client_id, "metrics of a client cannot be read");
            return;
        };
        let memory_ms = u64::try_from(push.interval_ms).unwrap_or(0).saturating_mul(3).max(TELEMETRY_MEMORY_MS_MIN);
        let expires_at = now + Duration::from_millis(memory_ms);
        let mut client = self.clients.remove(&push.client.instance).unwrap_or_else(|| {
            let labels = labels::of_client(&push.client);
            let bytes = MAP_BYTES + labels.len();
            Pushed { labels, metrics: BTreeMap::new(), bytes, expires_at }
        });
        client.expires_at = expires_at;
        // Without what this client had, which is a part of `client.bytes`.
        let others_bytes = self.clients.values().map(|client| client.bytes).sum::<usize>();
        let capacity = TELEMETRY_VALUES_BYTES_MAX.saturating_sub(others_bytes).min(TELEMETRY_CLIENT_BYTES_MAX);
        let mut work_bytes = 0;
        for resource in data.resource_metrics {
            let about = Attributes::new(&resource.resource.unwrap_or_default().attributes);
            for metric in resource.scope_metrics.into_iter().flat_map(|scope| scope.metrics) {
                self.left_out += client.add(metric, about.as_ref(), capacity, &mut work_bytes);
            }
        }
        if client.bytes <= capacity {
            self.clients.insert(push.client.instance, client);
        }
    }

    fn forget_silent(&mut self, now: Instant) {
        self.clients.retain(|_, client| client.expires_at > now);
    }

    /// All values in Prometheus's text format.
    pub(super) fn page(&mut self, now: Instant) -> String {
        self.forget_silent(now);
        let mut metrics: BTreeMap<&str, Vec<(&Pushed, &Series)>> = BTreeMap::new();
        for client in self.clients.values() {
            for (name, series) in &client.metrics {
                metrics.entry(name).or_default().push((client, series));
            }
        }
        let mut text = String::new();
        for (name, all) in metrics {
            // Prometheus wants one type for each name, whatever two clients think of it.
            let kind = if all.iter().all(|(_, series)| series.is_counter) { "counter" } else { "gauge" };
            begin(&mut text, name, kind);
            for (client, series) in all {
                for (labels, value) in &series.values {
                    sample(&mut text, name, [&client.labels, labels], *value);
                }
            }
        }
        for (name, kind, value) in [
            ("corelane_client_telemetry_clients", "gauge", self.clients.len() as u64),
            ("corelane_client_telemetry_values_left_out", "counter", self.left_out),
            ("corelane_client_telemetry_unreadable_pushes", "counter", self.unreadable),
        ] {
            begin(&mut text, name, kind);
            let _ = writeln!(text, "{name} {value}");
        }
        text
    }
}

impl Pushed {
    /// Stores the values of a metric while the client stays within `bytes_max`. Returns the number left out.
    /// `work_bytes` counts the lines of the whole push, including those of known values.
    fn add(&mut self, metric: Metric, about: Option<&Attributes>, bytes_max: usize, work_bytes: &mut usize) -> u64 {
        let Some(name) = name_of(&metric.name) else { return 1 };
        let (points, is_counter, is_delta) = match (metric.sum, metric.gauge) {
            // A client must not add to what the broker says of itself.
            _ if name.starts_with(OWN_PREFIX) => return 1,
            (Some(sum), _) => (sum.data_points, sum.is_monotonic, sum.aggregation_temporality == DELTA),
            (None, Some(gauge)) => (gauge.data_points, false, false),
            (None, None) => return 1,
        };
        let mut left_out = 0;
        for NumberDataPoint { value, attributes } in points {
            let Some(value) = value else { continue };
            let about = about.filter(|_| *work_bytes < TELEMETRY_CLIENT_BYTES_MAX);
            let Some(labels) = about.and_then(|about| Some(about.with(&Attributes::new(&attributes)?))) else {
                left_out += 1;
                continue;
            };
            let line_bytes = name.len() + self.labels.len() + labels.len() + VALUE_BYTES;
            *work_bytes += line_bytes;
            let known = self.metrics.get_mut(&name).and_then(|series| series.values.get_mut(&labels));
            if let Some(known) = known {
                *known = if is_delta { *known + value.as_f64() } else { value.as_f64() };
                continue;
            }
            let bytes = line_bytes + if self.metrics.contains_key(&name) { 0 } else { MAP_BYTES + name.len() };
            if self.bytes + bytes > bytes_max {
                left_out += 1;
                continue;
            }
            self.bytes += bytes;
            let series = self.metrics.entry(name.clone());
            let series = series.or_insert_with(|| Series { is_counter, values: BTreeMap::new() });
            series.values.insert(labels, value.as_f64());
        }
        left_out
    }
}

fn begin(text: &mut String, name: &str, kind: &str) {
    // Nothing here can fail: it writes to memory.
    let _ = writeln!(text, "# TYPE {name} {kind}");
}

fn sample(text: &mut String, name: &str, [of_client, own]: [&str; 2], value: f64) {
    // Without an exponent, a number can have over 300 digits.
    let _ = if value == 0.0 || (1e-6..1e20).contains(&value.abs()) {
        writeln!(text, "{name}{{{of_client}{own}}} {value}")
    } else {
        writeln!(text, "{name}{{{of_client}{own}}} {value:e}")
    };
}

#[cfg(test)]
mod tests {
    use corelane_core::limits::{TELEMETRY_ATTRIBUTES_MAX, TELEMETRY_TEXT_BYTES_MAX};
    use corelane_core::record::Codec;
    use corelane_core::record::codec::{Compression, compress};
    use corelane_core::telemetry::{ClientSoftware, TelemetryClient};

    use super::super::otlp::{AnyValue, Gauge, KeyValue, Number, Plain, Resource, ResourceMetrics, ScopeMetrics, Sum};
    use super::*;

    fn push(number: u8, value: i64, temporality: i32) -> ClientPush {
        let attribute =
            KeyValue { key: "topic".to_owned(), value: Some(AnyValue { value: Some(Plain::Text("a\"b".to_owned())) }) };
        let point = NumberDataPoint { value: Some(Number::Int(value)), attributes: vec![attribute] };
        let sum = Sum { data_points: vec![point], aggregation_temporality: temporality, is_monotonic: true };
        let metric = Metric { name: "org.apache.kafka.sent.total".to_owned(), gauge: None, sum: Some(sum) };
        let scope = ScopeMetrics { metrics: vec![metric] };
        let data =
            MetricsData { resource_metrics: vec![ResourceMetrics { resource: None, scope_metrics: vec![scope] }] };
        ClientPush {
            client: TelemetryClient {
                instance: Uuid([number; 16]),
                client_id: format!("c{number}").into(),
                software: ClientSoftware::default(),
                address: std::net::IpAddr::from([127, 0, 0, 1]),
                port: 1,
            },
            interval_ms: 1000,
            codec: Codec::None,
            metrics: data.encode_to_vec().into(),
            bytes_max: 1000,
        }
    }

    #[test]
    fn the_last_values_of_all_clients_stand_under_one_name() {
        let (mut values, now) = (Values::default(), Instant::now());
        values.take(push(1, 5, 2), now);
        values.take(push(1, 7, 2), now);
        values.take(push(2, 3, DELTA), now);
        values.take(push(2, 4, DELTA), now);
        let page = values.page(now);
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines[0], "# TYPE org_apache_kafka_sent_total counter");
        assert!(lines[1].starts_with("org_apache_kafka_sent_total{client_id=\"c1\",") && lines[2].ends_with("} 7"));
        assert!(lines[1].ends_with(",topic=\"a\\\"b\"} 7") && lines[2].contains("client_id=\"c2\""), "{page}");
    }

    /// Prometheus refuses a page on which a series comes twice, or a metric has two types.
    #[test]
    fn no_client_can_spoil_the_page() {
        let (mut values, now) = (Values::default(), Instant::now());
        let sum = |name: &str, attributes: Vec<KeyValue>| {
            let point = NumberDataPoint { value: Some(Number::Int(1)), attributes };
            let sum = Sum { data_points: vec![point], aggregation_temporality: 2, is_monotonic: true };
            Metric { name: name.to_owned(), gauge: None, sum: Some(sum) }
        };
        let text = |key: &str, value: String| KeyValue {
            key: key.to_owned(),
            value: Some(AnyValue { value: Some(Plain::Text(value)) }),
        };
        let metrics = vec![
            sum("a.b", vec![text("client_id", "x".to_owned())]),
            sum("a.b", vec![text("client_id", "y".to_owned())]),
            sum("a.b", vec![text("__name__", "z".to_owned())]),
            sum("a.b", vec![text("..name__", "z".to_owned())]),
            sum("corelane_client_telemetry_clients", vec![]),
        ];
        let data = |metrics| {
            let scope = ScopeMetrics { metrics };
            MetricsData { resource_metrics: vec![ResourceMetrics { resource: None, scope_metrics: vec![scope] }] }
        };
        let push_of = |number, metrics| ClientPush {
            metrics: data(metrics).encode_to_vec().into(),
            bytes_max: usize::MAX,
            ..push(number, 1, 2)
        };
        values.take(push_of(1, metrics), now);
        let page = values.page(now);
        let mut series: Vec<&str> =
            page.lines().filter_map(|line| line.rsplit_once(' ')).map(|(name, _)| name).collect();
        let count = series.len();
        series.sort_unstable();
        series.dedup();
        assert_eq!((series.len(), page.matches("\na_b{").count()), (count, 2), "{page}");
        assert!(page.contains("name__=\"z\"") && !page.contains("__name__"), "{page}");
    }

    fn attribute(key: &str, value: &str) -> KeyValue {
        KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(Plain::Text(value.to_owned())) }) }
    }

    /// A push of one gauge, by a client with a long id.
    fn gauge(number: u8, name: &str, about: Vec<KeyValue>, points: impl Iterator<Item = Vec<KeyValue>>) -> ClientPush {
        let points = points.map(|attributes| NumberDataPoint { value: Some(Number::Double(f64::MIN)), attributes });
        let metric = Metric { name: name.to_owned(), gauge: Some(Gauge { data_points: points.collect() }), sum: None };
        let scope_metrics = vec![ScopeMetrics { metrics: vec![metric] }];
        let resource = ResourceMetrics { resource: Some(Resource { attributes: about }), scope_metrics };
        let metrics = MetricsData { resource_metrics: vec![resource] }.encode_to_vec().into();
        let mut push = ClientPush { metrics, bytes_max: usize::MAX, ..push(number, 1, 2) };
        push.client.client_id = "\"".repeat(32_000).into();
        push
    }

    fn long_attributes(count: usize) -> Vec<KeyValue> {
        (0..count).map(|index| attribute(&format!("a{index}"), &"é".repeat(1_000))).collect()
    }

    #[test]
    fn values_and_their_page_stay_within_the_limit_whatever_labels_they_repeat() {
        let (mut values, now) = (Values::default(), Instant::now());
        for number in 1..=5 {
            let points = (0..2_000).map(|index| vec![attribute("n", &index.to_string())]);
            values.take(gauge(number, "m", long_attributes(TELEMETRY_ATTRIBUTES_MAX), points), now);
        }
        assert!(values.clients.values().all(|client| client.bytes <= TELEMETRY_CLIENT_BYTES_MAX));
        let page = values.page(now);
        assert!((TELEMETRY_VALUES_BYTES_MAX / 2..TELEMETRY_VALUES_BYTES_MAX).contains(&page.len()), "{}", page.len());
        assert_eq!(page.lines().filter(|line| line.starts_with("m{")).count() as u64 + values.left_out, 10_000);
    }

    #[test]
    fn values_with_too_many_labels_or_too_long_names_are_left_out() {
        let (long, too_many) = ("n".repeat(TELEMETRY_TEXT_BYTES_MAX + 1), TELEMETRY_ATTRIBUTES_MAX + 1);
        for (name, about, own) in [
            ("m", long_attributes(too_many), vec![]),
            ("m", vec![], long_attributes(too_many)),
            ("m", vec![], vec![attribute(&long, "v")]),
            (&long, vec![], vec![]),
        ] {
            let mut values = Values::default();
            values.take(gauge(1, name, about, [own].into_iter()), Instant::now());
            assert_eq!(values.left_out, 1);
        }
    }

    #[test]
    fn the_work_on_a_push_is_bounded_although_its_points_take_no_memory() {
        let mut values = Values::default();
        let same_points = std::iter::repeat_n(Vec::new(), 45_000);
        values.take(gauge(1, "m", long_attributes(TELEMETRY_ATTRIBUTES_MAX), same_points), Instant::now());
        assert!(values.left_out > 40_000, "{}", values.left_out);
    }

    /// CVE-2026-111073.
    #[test]
    fn a_small_push_that_expands_beyond_the_limit_is_refused() {
        // Protobuf messages in a row are one valid message.
        let plain = push(1, 5, 2).metrics.repeat(200);
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let metrics = compress(Compression { codec, level: None }, &plain).unwrap();
            assert!(metrics.len() < plain.len() / 10);
            for (bytes_max, refused) in [(plain.len(), 0), (plain.len() - 1, 1)] {
                let mut values = Values::default();
                let push = ClientPush { codec, metrics: metrics.clone().into(), bytes_max, ..push(1, 5, 2) };
                values.take(push, Instant::now());
                assert_eq!(values.unreadable, refused, "{codec:?}");
            }
        }
    }

    #[test]
    fn silent_clients_are_forgotten_and_damage_is_counted() {
        let (mut values, now) = (Values::default(), Instant::now());
        values.take(push(1, 5, 2), now);
        values.take(ClientPush { metrics: vec![1, 2, 3].into(), ..push(2, 1, 2) }, now);
        values.take(ClientPush { bytes_max: 10, ..push(3, 1, 2) }, now);
        let page = values.page(now + Duration::from_millis(TELEMETRY_MEMORY_MS_MIN + 1));
        assert!(page.contains("corelane_client_telemetry_clients 0\n"), "{page}");
        assert!(page.contains("corelane_client_telemetry_unreadable_pushes 2\n"), "{page}");
    }
}
