//! The commands that use a schema registry: `ringlog schemas`, and Confluent's console tools.
//!
//! They are defined apart from [`Command`](crate::Command) and [`Applet`](crate::applet::Applet), which are exhaustive
//! and released.

mod check;
mod config;
mod connection;
mod definition;
#[cfg(test)]
pub(crate) mod fake;
mod import;
mod inventory;
mod own;
mod register_tree;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use connection::{KEYS, Registry, RegistryArgs, is_registry_key};
pub(crate) use definition::read_schema;

use crate::console::kafka_consumer::{self, ConsumerArgs};
use crate::console::kafka_producer::{self, ProducerArgs};
use crate::failure::Outcome;
use crate::io::Io;
use clap::Subcommand;

/// A top-level command.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum RegistryCommand {
    /// List, register, check, delete and import the schemas of a schema registry.
    Schemas(Box<own::SchemasArgs>),
    /// The tools with Confluent's names.
    #[command(flatten)]
    Confluent(Box<ConfluentApplet>),
}

/// Kafka's console tools, each with another default formatter or reader.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum ConfluentApplet {
    /// Write lines of JSON to a topic as Avro.
    #[command(name = "kafka-avro-console-producer", arg_required_else_help = true)]
    AvroProducer(ProducerArgs),
    /// Print Avro records as JSON.
    #[command(name = "kafka-avro-console-consumer", arg_required_else_help = true)]
    AvroConsumer(ConsumerArgs),
    /// Write lines of JSON to a topic as Protobuf.
    #[command(name = "kafka-protobuf-console-producer", arg_required_else_help = true)]
    ProtobufProducer(ProducerArgs),
    /// Print Protobuf records as JSON.
    #[command(name = "kafka-protobuf-console-consumer", arg_required_else_help = true)]
    ProtobufConsumer(ConsumerArgs),
    /// Write lines of JSON that match a JSON Schema to a topic.
    #[command(name = "kafka-json-schema-console-producer", arg_required_else_help = true)]
    JsonProducer(ProducerArgs),
    /// Print records that have a JSON Schema.
    #[command(name = "kafka-json-schema-console-consumer", arg_required_else_help = true)]
    JsonConsumer(ConsumerArgs),
}

impl RegistryCommand {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        match self {
            RegistryCommand::Schemas(args) => own::run(args, io),
            RegistryCommand::Confluent(applet) => applet.run(io),
        }
    }
}

impl ConfluentApplet {
    pub(crate) fn run(&self, io: &mut Io<'_>) -> Outcome {
        match self {
            Self::AvroProducer(args) => kafka_producer::run(&args.or_reader("AvroMessageReader"), io),
            Self::ProtobufProducer(args) => kafka_producer::run(&args.or_reader("ProtobufMessageReader"), io),
            Self::JsonProducer(args) => kafka_producer::run(&args.or_reader("JsonSchemaMessageReader"), io),
            // A record names its schema, and so its format: the three formatters are the same.
            Self::AvroConsumer(args) | Self::ProtobufConsumer(args) | Self::JsonConsumer(args) => {
                kafka_consumer::run(&args.or_formatter("AvroMessageFormatter"), io)
            }
        }
    }
}
