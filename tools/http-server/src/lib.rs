//! The HTTP server of the console, the metrics port and the schema registry.
