//! A client of any schema registry, and the codec for records that name a schema.
