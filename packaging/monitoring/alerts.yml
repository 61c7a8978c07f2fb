# Alerts for Prometheus. docs/operate/monitoring.md says what to do about each.

groups:
  - name: corelane
    rules:
      - alert: BrokerDown
        expr: up{job="kafka-broker"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: PartitionsOffline
        expr: kafka_controller_kafkacontroller_offlinepartitionscount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"

      - alert: LogsRefuseRecords
        expr: kafka_server_replicamanager_offlinereplicacount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} logs of {{ $labels.instance }} take no records"

      - alert: TooFewReplicasInSync
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse records that all replicas should have"

      - alert: ReplicasLagBehind
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} lack a replica in sync"

      - alert: DiskAlmostFull
        expr: corelane_disk_usable_bytes / corelane_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"

      - alert: HealthFinding
        expr: max by (strimzi_io_cluster, kind) (corelane_health_findings{kind!~"balancing|leaving|certificate_.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }}: `corelane cluster status` names the cause and the remedy"

      - alert: CertificateHasExpired
        expr: max by (strimzi_io_cluster, kind) (corelane_health_findings{kind="certificate_expires", severity="unavailable"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "the certificate of a listener has expired; `corelane cluster status` names it"

      - alert: MixedVersions
        expr: count by (strimzi_io_cluster) (count by (strimzi_io_cluster, version, commit) (corelane_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the nodes run {{ $value }} versions"

      - alert: CertificateExpires
        expr: corelane_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}, {{ $labels.listener }}: {{ $labels.certificate }} certificate ends soon"

      - alert: CertificateIsNotRenewed
        expr: corelane_certificate_renewal_refused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the changed stores of {{ $labels.listener }}"

      - alert: GroupIsLate
        expr: >-
          max by (strimzi_io_cluster, consumergroup, topic) (corelane_consumergroup_lag_seconds) > 300
          unless on (strimzi_io_cluster, consumergroup, topic) corelane_share_overdue_seconds
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} late{{ with $labels.topic }} in {{ . }}{{ end }}"

      - alert: StreamsGroupIsNotReady
        expr: max by (strimzi_io_cluster, consumergroup) (corelane_consumergroup_state{state="NotReady"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} lacks a topic, or one has the wrong number of partitions"

      - alert: QueueLosesRecords
        expr: increase(corelane_share_lost_records_total{cause!="compaction"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a queue on {{ $labels.instance }} lost records to {{ $labels.cause }}; the log names the group"

      - alert: QueueWindowIsFull
        expr: corelane_share_window_full > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} has a full window in {{ $labels.topic }}-{{ $labels.partition }}"

      - alert: QueueIsOverdue
        expr: max by (strimzi_io_cluster, consumergroup, topic) (corelane_share_overdue_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} overdue in {{ $labels.topic }}"

      - alert: DeadLettersWait
        expr: corelane_dead_letters_waiting_partitions > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write dead letters, which stops their queue; its log names the remedy"

      - alert: DeadLettersAreLost
        expr: increase(corelane_dead_letters_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write records to a dead-letter topic"

      - alert: RemoteStorageFails
        expr: corelane_health_findings{kind=~"remote_.*", severity="degraded"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $labels.kind }}; `corelane cluster status` names the cause"

      - alert: DiskIsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(corelane_sync_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
