//! The layout in which Confluent's registry stores `.proto` text. It derives a GUID from those bytes.
//!
//! The layout is syntactic: it groups the statements of each block by kind, and leaves names as they were written.
//! It does not validate the text, and the caller checks that the meaning has stayed.

use super::parse::NESTING_MAX;
use super::spelling;
use crate::limits::SCHEMA_BYTES_MAX;
use std::collections::HashMap;
use std::iter::Peekable;

/// A range that ends here or later is written with `max`, in an enum too.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;
/// The characters that are escaped in a string, each with its letter.
const ESCAPES: [(char, char); 10] = [
    ('\x07', 'a'),
    ('\x08', 'b'),
    ('\t', 't'),
    ('\n', 'n'),
    ('\x0b', 'v'),
    ('\x0c', 'f'),
    ('\r', 'r'),
    ('"', '"'),
    ('\'', '\''),
    ('\\', '\\'),
];

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Syntax,
    Package,
    Import,
    PublicImport,
    Option,
    Message,
    Enum,
    Extend,
    Service,
    Rpc,
    Reserved,
    Extensions,
    Field,
    Oneof,
    Group,
    Constant,
}

/// The paragraphs of a block, each with the kinds of its statements in order. A blank line separates them.
type Paragraphs = &'static [&'static [Kind]];

const FILE: Paragraphs = &[
    &[Kind::Syntax, Kind::Package],
    &[Kind::Import, Kind::PublicImport],
    &[Kind::Option],
    &[Kind::Message, Kind::Enum],
    &[Kind::Extend],
    &[Kind::Service],
];
const MESSAGE: Paragraphs = &[
    &[Kind::Reserved],
    &[Kind::Option],
    &[Kind::Field],
    &[Kind::Oneof],
    &[Kind::Group],
    &[Kind::Extensions],
    &[Kind::Extend],
    &[Kind::Message, Kind::Enum],
];
const ONEOF: Paragraphs = &[&[Kind::Option], &[Kind::Field], &[Kind::Group]];
const ENUM: Paragraphs = &[&[Kind::Reserved, Kind::Option, Kind::Constant]];
const SERVICE: Paragraphs = &[&[Kind::Option], &[Kind::Rpc]];
const RPC: Paragraphs = &[&[Kind::Option]];
/// Confluent takes nothing else in a group or an `extend`.
const FIELDS: Paragraphs = &[&[Kind::Field]];

/// `None` if the result would be too large or renumber the messages, or if the text has a form that Confluent refuses or misreads.
pub(crate) fn laid_out(text: &str) -> Option<String> {
    let mut reader = Reader { tokens: spelling::significant(text).peekable(), depth: 0 };
    let body = reader.statements(FILE)?;
    if reader.tokens.next().is_some() {
        return None;
    }

    // A file without a header starts with a blank line.
    let has_header = body.starts_with("\nsyntax ") || body.starts_with("\npackage ");
    indented(&body[usize::from(has_header)..])
}

/// Indents lines by the brackets that end and start them. A blank line is indented like the head of its block.
fn indented(text: &str) -> Option<String> {
    let (mut result, mut depth) = (String::new(), 0_usize);
    for line in text.split_inclusive('\n') {
        depth = depth.checked_sub(line.starts_with(['}', ']']).into())?;
        result.extend(std::iter::repeat_n("  ", depth.saturating_sub((line == "\n").into())));
        result += line;
        depth += usize::from(line.ends_with("{\n") || line.ends_with("[\n"));
        if result.len() > SCHEMA_BYTES_MAX {
            return None;
        }
    }
    Some(result)
}

/// Turns tokens into lines that are not indented yet.
struct Reader<I: Iterator> {
    tokens: Peekable<I>,
    depth: usize,
}

impl<'a, I: Iterator<Item = &'a str>> Reader<I> {
    /// The statements up to a closing brace or the end. Each paragraph starts with a line break.
    fn statements(&mut self, paragraphs: Paragraphs) -> Option<String> {
        let is_allowed = |kind: Kind| paragraphs.iter().any(|it| it.contains(&kind));
        let mut statements = Vec::new();
        while let Some(first) = self.tokens.next_if(|it| *it != "}") {
            if first == "import" && paragraphs == FILE && self.skip("weak") {
                // Confluent drops it.
                self.string()?;
            } else if first != ";" {
                let kind = kind_of(first).filter(|it| is_allowed(*it));
                let kind = kind.or_else(|| [Kind::Constant, Kind::Field].into_iter().find(|it| is_allowed(*it)))?;
                statements.push(self.statement(kind, first).filter(|it| is_allowed(it.0))?);
            }
        }

        // A group declares a message, and a record names its message by position.
        let declarations = statements.iter().filter_map(|(kind, text)| match kind {
            Kind::Oneof if text.contains("\ngroup ") => Some(0),
            Kind::Group => Some(1),
            Kind::Message => Some(2),
            _ => None,
        });
        if !declarations.is_sorted() {
            return None;
        }

        let mut text = String::new();
        for kinds in paragraphs {
            let mut lines = kinds.iter().flat_map(|kind| statements.iter().filter(move |it| it.0 == *kind)).peekable();
            text.extend(lines.peek().map(|_| '\n'));
            text.extend(lines.flat_map(|it| [it.1.as_str(), "\n"]));
        }
        Some(text)
    }

    /// The statement that starts with `first`. Its further tokens may refine the kind.
    fn statement(&mut self, kind: Kind, first: &str) -> Option<(Kind, String)> {
        let (kind, text) = match kind {
            Kind::Message => return Some((kind, self.named_block(first, MESSAGE)?)),
            Kind::Enum => return Some((kind, self.named_block(first, ENUM)?)),
            Kind::Oneof => return Some((kind, self.named_block(first, ONEOF)?)),
            Kind::Extend => return Some((kind, self.named_block(first, FIELDS)?)),
            Kind::Service => return Some((kind, self.named_block(first, SERVICE)?)),
            Kind::Field | Kind::Group => return self.field(first),
            Kind::Rpc => return Some((kind, self.rpc()?)),

            Kind::Syntax => {
                self.expect("=")?;
                (kind, format!("syntax = {}", self.string()?))
            }
            Kind::Package => (kind, format!("package {}", self.word()?)),
            Kind::Import if self.skip("public") => (Kind::PublicImport, format!("import public {}", self.string()?)),
            Kind::Import | Kind::PublicImport => (kind, format!("import {}", self.string()?)),
            Kind::Option => (kind, format!("option {}", self.option()?)),
            Kind::Reserved | Kind::Extensions => {
                (kind, format!("{first} {}{}", self.ranges()?, bracketed(&self.options()?)))
            }
            Kind::Constant => {
                self.expect("=")?;
                (kind, format!("{first} = {}{}", self.integer()?, bracketed(&self.options()?)))
            }
        };
        self.expect(";")?;
        Some((kind, text + ";"))
    }

    fn named_block(&mut self, keyword: &str, paragraphs: Paragraphs) -> Option<String> {
        Some(format!("{keyword} {} {{{}}}", self.word()?, self.block(paragraphs)?))
    }

    /// The statements between braces.
    fn block(&mut self, paragraphs: Paragraphs) -> Option<String> {
        self.expect("{")?;
        let body = self.nested(|it| it.statements(paragraphs))?;
        self.expect("}")?;
        Some(body)
    }

    fn field(&mut self, first: &str) -> Option<(Kind, String)> {
        let (label, type_name) = match first {
            "optional" | "required" | "repeated" => (format!("{first} "), self.word()?),
            _ => (String::new(), first),
        };
        let mut head = label + type_name;
        if type_name == "map" && self.skip("<") {
            head += &format!("<{}, {}>", self.word_before(",")?, self.word_before(">")?);
        }
        head += &format!(" {} = {}", self.word_before("=")?, self.integer()?);
        if type_name == "group" {
            return Some((Kind::Group, format!("{head} {{{}}}", self.block(FIELDS)?)));
        }

        let mut options = self.options()?;
        self.expect(";")?;
        // Confluent drops the quotes of this default.
        if type_name == "bytes" && options.iter().any(|it| it.starts_with("default = ")) {
            return None;
        }
        options.sort_by_key(|option| ["default = ", "json_name = "].iter().position(|it| option.starts_with(it)));
        Some((Kind::Field, format!("{head}{};", bracketed(&options))))
    }

    fn rpc(&mut self) -> Option<String> {
        let (name, request) = (self.word()?, self.parameter()?);
        self.expect("returns")?;
        let head = format!("rpc {name} ({request}) returns ({})", self.parameter()?);
        let options = if self.skip(";") { String::new() } else { self.block(RPC)? };
        Some(if options.is_empty() { format!("{head};") } else { format!("{head} {{{options}}};") })
    }

    fn parameter(&mut self) -> Option<String> {
        self.expect("(")?;
        let stream = if self.skip("stream") { "stream " } else { "" };
        Some(format!("{stream}{}", self.word_before(")")?))
    }

    /// The names, numbers and ranges after `reserved` or `extensions`.
    fn ranges(&mut self) -> Option<String> {
        let mut items = Vec::new();
        while items.is_empty() || self.skip(",") {
            let mut item = if self.is_at_string() { self.string()? } else { self.integer()?.to_string() };
            if self.skip("to") {
                let last = if self.skip("max") { FIELD_NUMBER_MAX } else { self.integer()? };
                item = if last < FIELD_NUMBER_MAX { format!("{item} to {last}") } else { format!("{item} to max") };
            }
            items.push(item);
        }
        Some(items.join(", "))
    }

    /// The options in square brackets, if any follow.
    fn options(&mut self) -> Option<Vec<String>> {
        if self.skip("[") { self.list(Self::option) } else { Some(Vec::new()) }
    }

    fn option(&mut self) -> Option<String> {
        Some(format!("{} = {}", self.joined_before("=")?, self.value()?))
    }

    fn value(&mut self) -> Option<String> {
        if self.skip("{") {
            return self.nested(Self::aggregate);
        }
        if self.is_at_string() {
            return self.string();
        }

        let mut literal = String::from(if self.skip("-") { "-" } else { "" }) + self.word()?;
        // The sign of an exponent is a token of its own.
        if self.skip("-") {
            literal.extend(["-", self.word()?]);
        }
        Some(literal)
    }

    /// A message in the text format, after its opening brace. The values of a repeated name become one list.
    fn aggregate(&mut self) -> Option<String> {
        // Each name, with whether it was written with a list, and its values.
        let mut members: Vec<(String, bool, Vec<String>)> = Vec::new();
        let mut indexes = HashMap::new();
        while !self.skip("}") {
            let name = if self.skip("[") { format!("[{}]", self.joined_before("]")?) } else { self.word()?.to_owned() };
            let index = *indexes.entry(name.clone()).or_insert(members.len());
            if index == members.len() {
                members.push((name, false, Vec::new()));
            }

            let (_, is_list, values) = members.get_mut(index)?;
            self.skip(":");
            if self.skip("[") {
                *is_list = true;
                values.extend(self.list(Self::value)?);
            } else {
                values.push(self.value()?);
            }
            self.tokens.next_if(|it| matches!(*it, "," | ";"));
        }

        let lines = members.into_iter().map(|(name, is_list, values)| match &values[..] {
            [value] if !is_list => format!("{name}: {value}"),
            _ => format!("{name}: [{}]", one_per_line(&values)),
        });
        Some(format!("{{{}}}", one_per_line(&Vec::from_iter(lines))))
    }

    /// The items after an opening square bracket.
    fn list(&mut self, item: fn(&mut Self) -> Option<String>) -> Option<Vec<String>> {
        let mut items = Vec::new();
        while !self.skip("]") {
            items.push(item(self)?);
            if self.tokens.peek() != Some(&"]") {
                self.expect(",")?;
            }
        }
        Some(items)
    }

    /// Every recursion passes through here.
    fn nested(&mut self, read: impl FnOnce(&mut Self) -> Option<String>) -> Option<String> {
        self.depth = Some(self.depth + 1).filter(|it| *it <= NESTING_MAX)?;
        let text = read(self)?;
        self.depth -= 1;
        Some(text)
    }

    /// Adjacent strings become one, in double quotes.
    fn string(&mut self) -> Option<String> {
        self.is_at_string().then_some(())?;
        let mut text = String::from('"');
        while self.is_at_string() {
            let token = self.tokens.next()?;
            let mut rest = token.get(1..token.len() - 1)?;
            while !rest.is_empty() {
                let character = take_character(&mut rest)?;
                match ESCAPES.iter().find(|it| it.0 == character) {
                    Some(&(_, letter)) => text.extend(['\\', letter]),
                    None => text.push(character),
                }
            }
        }
        Some(text + "\"")
    }

    /// `None` for an octal number that Confluent misreads as decimal.
    fn integer(&mut self) -> Option<i32> {
        let sign = if self.skip("-") { -1 } else { 1 };
        let word = self.word()?;
        let magnitude = match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
            Some(digits) => i64::from_str_radix(digits, 16).ok()?,
            None => word.parse().ok().filter(|it| *it < 8 || !word.starts_with('0'))?,
        };
        i32::try_from(sign * magnitude).ok()
    }

    fn word(&mut self) -> Option<&'a str> {
        self.tokens.next_if(|it| it.starts_with(spelling::is_in_word))
    }

    fn word_before(&mut self, end: &str) -> Option<&'a str> {
        let word = self.word()?;
        self.expect(end).map(|()| word)
    }

    /// The name of an option, whose parts may be in parentheses.
    fn joined_before(&mut self, end: &str) -> Option<String> {
        let mut name = String::new();
        while !self.skip(end) {
            name += self.tokens.next()?;
        }
        Some(name)
    }

    fn is_at_string(&mut self) -> bool {
        self.tokens.peek().is_some_and(|it| it.starts_with(['"', '\'']))
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.skip(token).then_some(())
    }

    fn skip(&mut self, token: &str) -> bool {
        self.tokens.next_if(|it| *it == token).is_some()
    }
}

fn kind_of(keyword: &str) -> Option<Kind> {
    Some(match keyword {
        "syntax" => Kind::Syntax,
        "package" => Kind::Package,
        "import" => Kind::Import,
        "option" => Kind::Option,
        "message" => Kind::Message,
        "enum" => Kind::Enum,
        "extend" => Kind::Extend,
        "service" => Kind::Service,
        "rpc" => Kind::Rpc,
        "reserved" => Kind::Reserved,
        "extensions" => Kind::Extensions,
        "oneof" => Kind::Oneof,
        _ => return None,
    })
}

/// The options of a field, a constant or a range of extensions.
fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [option] => format!(" [{option}]"),
        _ => format!(" [{}]", one_per_line(options)),
    }
}

fn one_per_line(items: &[String]) -> String {
    if items.is_empty() { "\n".to_owned() } else { format!("\n{}\n", items.join(",\n")) }
}

/// Takes a character or an escape from the contents of a string. Confluent misreads `\u`, and escaped bytes beyond ASCII.
fn take_character(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let (radix, digits, count_max) = match (characters.next()?, characters.clone().next()) {
        ('\\', Some('x' | 'X')) => (16, &rest[2..], 2),
        ('\\', Some('0'..='7')) => (8, &rest[1..], 3),
        ('\\', Some('u' | 'U')) => return None,
        ('\\', _) => {
            let letter = characters.next()?;
            *rest = characters.as_str();
            return Some(ESCAPES.iter().find(|it| it.1 == letter).map_or(letter, |it| it.0));
        }
        (plain, _) => {
            *rest = characters.as_str();
            return Some(plain);
        }
    };

    let count = digits.chars().take(count_max).take_while(|it| it.is_digit(radix)).count();
    *rest = &digits[count..];
    u8::from_str_radix(&digits[..count], radix).ok().filter(u8::is_ascii).map(char::from)
}

#[cfg(test)]
mod tests;
