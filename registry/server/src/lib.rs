//! The schema registry: its state in `_schemas`, and Confluent's REST API.
