//! Reads the text that `#[derive(Debug)]` prints.
//!
//! The commit log holds the options of a job in this form. It is compared by its parts, and never
//! shown to users.

use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use gear_core::request::ShellWord;

/// Deeper values are not read: no options are nested like that.
const DEPTH_MAX: usize = 32;

/// A value, without the difference between a list, a tuple and a wrapper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// A string or a character.
    Text(String),
    /// Anything else without parts, such as a number.
    Plain(String),
    /// A list, a tuple, a set or a map.
    List(Vec<Self>),
    /// A struct with named fields, or an enum variant with them.
    Struct(String, Vec<(String, Self)>),
}

impl Value {
    /// The value in a text; `None` if the text has another form.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parser = Parser { chars: text.chars().peekable() };
        let value = parser.value(0)?;
        parser.skip_blanks();
        parser.chars.next().is_none().then_some(value)
    }
}

/// Writes the value as people write it on a command line.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => write!(f, "{}", ShellWord(text)),
            Self::Plain(text) => f.write_str(text),
            Self::List(values) => separated(f, " ", values),
            Self::Struct(name, fields) => {
                f.write_str(name)?;
                fields.iter().try_for_each(|(field, value)| write!(f, " {field}={value}"))
            }
        }
    }
}

fn separated(f: &mut fmt::Formatter<'_>, by: &str, values: &[Value]) -> fmt::Result {
    values.iter().enumerate().try_for_each(|(index, value)| {
        f.write_str(if index == 0 { "" } else { by })?;
        write!(f, "{value}")
    })
}

struct Parser<'a> {
    chars: Peekable<Chars<'a>>,
}

impl Parser<'_> {
    fn skip_blanks(&mut self) {
        while self.chars.next_if(|c| c.is_whitespace()).is_some() {}
    }

    fn takes(&mut self, wanted: char) -> bool {
        self.skip_blanks();
        self.chars.next_if_eq(&wanted).is_some()
    }

    fn value(&mut self, depth: usize) -> Option<Value> {
        if depth > DEPTH_MAX {
            return None;
        }
        self.skip_blanks();
        match self.chars.peek().copied()? {
            quote @ ('"' | '\'') => self.text(quote),
            '[' => self.list(']', depth),
            '(' => self.list(')', depth),
            '{' => self.list('}', depth),
            _ => self.named(depth),
        }
    }

    /// A string in quotes, with the escapes of Rust.
    fn text(&mut self, quote: char) -> Option<Value> {
        self.chars.next();
        let mut text = String::new();
        loop {
            match self.chars.next()? {
                '\\' => text.push(self.escaped()?),
                c if c == quote => return Some(Value::Text(text)),
                c => text.push(c),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.chars.next()? {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            '0' => '\0',
            'u' => {
                let digits: String = self.chars.by_ref().take_while(|c| *c != '}').collect();
                char::from_u32(u32::from_str_radix(digits.strip_prefix('{')?, 16).ok()?)?
            }
            c => c,
        })
    }

    fn list(&mut self, end: char, depth: usize) -> Option<Value> {
        self.chars.next();
        let mut values = Vec::new();
        while !self.takes(end) {
            let value = self.value(depth + 1)?;
            // A map has a value for each key.
            values.push(if self.takes(':') {
                Value::List(vec![value, self.value(depth + 1)?])
            } else {
                value
            });
            self.takes(',');
        }
        Some(Value::List(values))
    }

    /// A value that begins with a word: a number, or the name of a type or variant.
    fn named(&mut self, depth: usize) -> Option<Value> {
        let mut name = String::new();
        while let Some(c) = self.chars.next_if(|c| !"\"'()[]{},".contains(*c)) {
            name.push(c);
        }
        let name = name.trim_end().to_owned();
        match self.chars.peek() {
            Some('(') => match self.list(')', depth)? {
                // A wrapper such as `Some(5)` is its content.
                Value::List(mut values) if values.len() == 1 => values.pop(),
                values => Some(values),
            },
            Some('{') => {
                self.chars.next();
                let mut fields = Vec::new();
                while !self.takes('}') {
                    let mut field = String::new();
                    while let Some(c) =
                        self.chars.next_if(|c| c.is_alphanumeric() || *c == '_' || *c == '#')
                    {
                        field.push(c);
                    }
                    if field.is_empty() || !self.takes(':') {
                        return None;
                    }
                    fields.push((field, self.value(depth + 1)?));
                    self.takes(',');
                }
                Some(Value::Struct(name, fields))
            }
            Some('"' | '\'' | '[') => None,
            _ => (!name.is_empty()).then_some(Value::Plain(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;

    #[derive(Clone, Debug)]
    #[expect(dead_code, reason = "only its text matters")]
    struct Options {
        paths: Vec<String>,
        out: PathBuf,
        limit: Option<u32>,
        none: Option<u32>,
        wait: Duration,
        mark: char,
        more: More,
    }

    #[derive(Clone, Debug)]
    #[expect(dead_code, reason = "only its text matters")]
    enum More {
        Pair(i8, f64),
        Named { r#in: bool },
        Unit,
    }

    fn options(more: More) -> String {
        let options = Options {
            paths: vec!["a b, c: }".into(), "d\"\n\u{1}\\'".into()],
            out: "out".into(),
            limit: Some(5),
            none: None,
            wait: Duration::from_millis(1_500),
            mark: '\'',
            more,
        };
        assert_eq!(Value::parse(&format!("{options:?}")), Value::parse(&format!("{options:#?}")));
        format!("{options:?}")
    }

    #[test]
    fn every_kind_of_option_is_read() {
        for (more, shown) in
            [(More::Pair(-1, 0.5), "-1 0.5"), (More::Named { r#in: true }, "Named in=true")]
        {
            let Some(Value::Struct(name, fields)) = Value::parse(&options(more)) else {
                panic!("it is a struct")
            };
            assert_eq!(name, "Options");
            let fields: Vec<_> =
                fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
            let expected = [
                "paths='a b, c: }' 'd\"\n\u{1}\\'\\'''",
                "out=out",
                "limit=5",
                "none=None",
                "wait=1.5s",
                r"mark=''\'''",
                &format!("more={shown}"),
            ];
            assert_eq!(fields, expected);
        }
    }

    #[test]
    fn a_text_of_another_form_is_refused() {
        let whole = options(More::Unit);
        for (at, _) in whole.char_indices().skip(1) {
            assert!(!matches!(Value::parse(&whole[..at]), Some(Value::Struct(..))), "{at}");
        }
        for text in ["", "a b\"c\"", "Options { .. }", "[", &"[".repeat(100_000)] {
            assert_eq!(Value::parse(text), None, "{text:.20}");
        }
    }
}
