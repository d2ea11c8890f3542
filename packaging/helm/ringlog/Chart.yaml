apiVersion: v2
name: ringlog
description: A log broker that speaks the Apache Kafka protocol
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
