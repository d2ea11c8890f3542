//! The options of Kafka's console consumers that choose and configure a formatter.

use super::format::Formatter;
use super::keys::from_file_and_options;
use crate::failure::Failure;
use clap::Args;
use std::path::PathBuf;

#[derive(Clone, Debug, Default, Args)]
pub(super) struct FormatterArgs {
    /// How records are printed: DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter,
    /// OffsetsMessageFormatter, GroupMetadataMessageFormatter, AvroMessageFormatter, ProtobufMessageFormatter,
    /// JsonSchemaMessageFormatter.
    #[arg(long, value_name = "CLASS")]
    pub(super) formatter: Option<String>,
    /// print.key=true, print.timestamp=true, key.separator=…, schema.registry.url=… and so on; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    formatter_property: Vec<String>,
    /// A file of such properties.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Key deserializer: StringDeserializer, LongDeserializer, KafkaAvroDeserializer and so on.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// Value deserializer.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Deprecated alias of --formatter-property.
    #[arg(long, value_name = "KEY=VALUE", hide = true, allow_hyphen_values = true)]
    pub(super) property: Vec<String>,
}

impl FormatterArgs {
    pub(super) fn formatter(&self) -> Result<Formatter, Failure> {
        let classes = [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)];
        let classes: Vec<String> =
            classes.iter().filter_map(|(key, class)| class.as_ref().map(|class| format!("{key}={class}"))).collect();
        let options: [&[String]; 3] = [&classes, &self.property, &self.formatter_property];
        let properties = from_file_and_options(self.formatter_config.as_deref(), &options)?;
        Formatter::new(self.formatter.as_deref(), &properties)
    }
}
