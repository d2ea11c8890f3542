//! Placeholder.
#![allow(unused, clippy::all)]
use crate::*;
#[derive(Debug)]
pub(crate) struct Schema;
impl Schema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>], strictness: Strictness) -> Result<Schema, ParseError> { unimplemented!() }
    pub(crate) fn canonical(&self) -> String { unimplemented!() }
    pub(crate) fn normalized(&self) -> String { unimplemented!() }
    pub(crate) fn record_names(&self) -> Vec<String> { unimplemented!() }
    pub(crate) fn decode(&self, payload: &[u8], style: Style) -> Result<String, DecodeError> { unimplemented!() }
    pub(crate) fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> { unimplemented!() }
    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, EncodeError> { unimplemented!() }
}
