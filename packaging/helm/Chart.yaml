apiVersion: v2
name: corelane
description: Event broker that speaks Apache Kafka's protocol
version: 0.1.0
appVersion: 0.1.0
# Pods have their ordinal as a label from this version on.
kubeVersion: ">=1.28.0-0"
