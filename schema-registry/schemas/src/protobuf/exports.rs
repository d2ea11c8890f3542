//! The messages of a file that declares none, and only passes on those of other files with `import public`.

use super::messages;
use prost_reflect::{FileDescriptor, MessageDescriptor};
use std::collections::HashSet;

/// The file in which a record's message indexes start. Confluent follows one import; a chain of them has one meaning too.
pub(super) fn record_file(file: &FileDescriptor) -> FileDescriptor {
    let mut file = file.clone();
    while file.messages().next().is_none() {
        let imports: Vec<_> = file.public_dependencies().collect();
        let [only] = &imports[..] else { break };
        file = only.clone();
    }
    file
}

/// The messages that the schema stands for: its own, or else those of all its public imports.
pub(super) fn exported_messages(file: &FileDescriptor) -> Vec<MessageDescriptor> {
    let (mut all, mut seen, mut pending) = (Vec::new(), HashSet::new(), vec![file.clone()]);
    while let Some(file) = pending.pop() {
        let own = messages(&file);
        if own.is_empty() {
            let imports: Vec<_> = file.public_dependencies().filter(|it| seen.insert(it.name().to_owned())).collect();
            pending.extend(imports.into_iter().rev());
        }
        all.extend(own);
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::protobuf::Schema;
    use crate::{Dependency, Strictness, Style};

    /// `b` is a file with a field of this type, and `via` only passes it on.
    fn parse(text: &str, kind: &str) -> Schema {
        let b = format!("package p; message A {{}} message B {{ optional {kind} x = 1; }}");
        let dependencies = [("b", b.as_str()), ("via", "import public 'b';"), ("c", "message C {}")];
        Schema::parse(text, &dependencies.map(|(name, text)| Dependency { name, text }), Strictness::New).unwrap()
    }

    #[test]
    fn records_have_the_messages_of_the_import() {
        for text in ["import public 'b';", "package other; import public 'via';"] {
            let schema = parse(text, "int32");
            assert_eq!(schema.record_names(), ["p.A", "p.B"]);
            assert_eq!(schema.encode(r#"{"x":7}"#, Some("B")).unwrap(), [2, 2, 8, 7]);
            assert_eq!(schema.decode(&[2, 2, 8, 7], Style::Standard).unwrap(), r#"{"x":7}"#);
        }
        assert_eq!(parse("import public 'b'; message Own {}", "int32").record_names(), ["Own"]);
        assert!(parse("import 'b';", "int32").decode(&[0], Style::Standard).is_err());
    }

    #[test]
    fn the_messages_of_the_imports_are_compared() {
        let kinds = |reader: &Schema, writer: &Schema| {
            Vec::from_iter(reader.incompatibilities(writer).into_iter().map(|it| it.kind))
        };
        for text in ["import public 'b';", "import public 'via';", "import public 'c'; import public 'via';"] {
            let writer = parse(text, "int32");
            assert!(kinds(&parse(text, "int64"), &writer).is_empty(), "{text}");
            assert_eq!(kinds(&parse(text, "string"), &writer), ["FIELD_SCALAR_KIND_CHANGED"], "{text}");
            assert!(kinds(&parse("message Z {}", "int32"), &writer).contains(&"MESSAGE_REMOVED"), "{text}");
        }
        let inlined = parse("package p; message A {} message B { optional int32 x = 1; }", "int32");
        assert!(kinds(&parse("import public 'b';", "int32"), &inlined).is_empty());
    }
}
