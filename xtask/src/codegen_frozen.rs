//! Keeps released message structs as they are when Kafka adds fields, which would break their users' struct literals.
//!
//! A schema marked `frozen 4` becomes two modules: `name` ends at version 4, and `name_v5` has every version.

use crate::codegen_model::{File, Range, Struct};

/// The modules that a schema file becomes.
pub(crate) fn modules(file: &File) -> Vec<File> {
    let mut frozen = file.clone();
    let Some(max) = frozen.api.as_mut().and_then(|api| api.frozen.take()) else { return vec![frozen] };

    let kept = Range { min: 0, max };
    frozen.messages.retain_mut(|message| restrict(&mut message.body, kept));
    frozen.structs.retain_mut(|nested| restrict(nested, kept));

    let module = format!("{}_v{}", file.module, file.versions().max);
    let note = format!("These structs keep their released fields. [`{module}`](super::{module}) has every version.");
    frozen.notes.extend([String::new(), note]);
    vec![frozen, File { module, ..file.clone() }]
}

/// Drops the fields outside `kept`. Returns whether the struct exists in any of those versions.
fn restrict(of: &mut Struct, kept: Range) -> bool {
    let Some(versions) = of.versions.intersect(kept) else { return false };
    of.versions = versions;
    of.fields.retain_mut(|field| {
        let Some(versions) = field.versions.intersect(kept) else { return false };
        field.versions = versions;
        field.nullable = field.nullable.and_then(|nullable| nullable.intersect(kept));
        if let Some(name) = field.was.take() {
            field.name = name;
        }
        true
    });
    true
}
