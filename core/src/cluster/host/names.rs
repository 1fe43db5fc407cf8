//! Names nodes by their hosts in texts for people.
//!
//! The machines of a master know nodes by their ids, which are numbers of up to 20 digits. A node
//! puts the addresses in where a text leaves it, so that no message has to look them up.

use alloc::string::String;

use crate::id::NodeId;
use crate::protocol::control::Address;

/// How the id of a node begins in a text.
const PREFIX: &str = "node ";

/// Replaces the id of each node in a text by the node's address, if that is known.
pub(super) fn name_nodes<'a>(text: &mut String, address: impl Fn(NodeId) -> Option<&'a Address>) {
    let mut from = 0;
    while let Some(found) = text[from..].find(PREFIX) {
        let begin = from + found + PREFIX.len();
        let rest = &text[begin..];
        let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        // Not the beginning of an address, and not the end of a word such as `gear-node`.
        let is_id = !after.strip_prefix('.').is_some_and(|it| it.starts_with(char::is_numeric))
            && !text[..from + found]
                .ends_with(|before: char| before == '-' || before.is_alphabetic());
        let known = digits.parse().ok().filter(|_| is_id).and_then(|id| address(NodeId(id)));
        from = begin;
        if let Some(Address(address)) = known {
            text.replace_range(begin..begin + digits.len(), address);
            from += address.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ids_of_known_nodes_are_replaced() {
        let host = Address("gear-2:7400".into());
        for (text, expected) in [
            ("node 10 is lost; ask node 10.", "node gear-2:7400 is lost; ask node gear-2:7400."),
            ("node 100 and node 7, a node ", "node 100 and node 7, a node "),
            ("node 10.0.0.1:7400, `gear-node 10`", "node 10.0.0.1:7400, `gear-node 10`"),
        ] {
            let mut text = text.into();
            name_nodes(&mut text, |node| (node == NodeId(10)).then_some(&host));
            assert_eq!(text, expected);
        }
    }
}
