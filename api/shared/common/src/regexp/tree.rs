//! The syntax tree of a pattern, with the measures that Go limits.

/// A condition on the characters around a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boundary {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    Word,
    NotWord,
}

#[derive(Clone, Copy, Debug)]
pub struct Repeat {
    pub min: usize,
    pub max: Option<usize>,
    pub is_greedy: bool,
}

pub enum Shape {
    /// A code point. It can be a surrogate, which no text contains.
    Char(u32),
    /// An index into the classes of the pattern.
    Class(u32),
    Boundary(Boundary),
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repeat(Box<Node>, Repeat),
}

pub struct Node {
    pub shape: Shape,
    /// Levels of the tree, including those of capturing groups.
    pub height: usize,
    /// Instructions that it compiles to, about.
    pub size: usize,
    /// The largest product of the counts of nested repetitions.
    pub copies: usize,
    pub matches_empty: bool,
}

impl Node {
    pub fn new(shape: Shape) -> Node {
        let children = match &shape {
            Shape::Sequence(nodes) | Shape::Choice(nodes) => nodes.as_slice(),
            Shape::Repeat(node, _) => std::slice::from_ref(&**node),
            _ => &[],
        };
        let height = 1 + children.iter().map(|node| node.height).max().unwrap_or(0);
        let mut copies = children.iter().map(|node| node.copies).max().unwrap_or(1);
        let mut size = children.iter().fold(0usize, |sum, node| sum.saturating_add(node.size));
        let matches_empty = match &shape {
            Shape::Char(_) | Shape::Class(_) => false,
            Shape::Boundary(_) => true,
            Shape::Sequence(nodes) => nodes.iter().all(|node| node.matches_empty),
            Shape::Choice(nodes) => {
                size = size.saturating_add(nodes.len() - 1);
                nodes.iter().any(|node| node.matches_empty)
            }
            Shape::Repeat(node, Repeat { min, max, .. }) => {
                let count = max.unwrap_or((*min).max(1));
                copies = copies.saturating_mul(count).max(1);
                size =
                    size.saturating_mul(count).saturating_add(max.map_or(1 + usize::from(*min == 0), |max| max - min));
                *min == 0 || node.matches_empty
            }
        };
        Node { shape, height, size: size.max(1), copies, matches_empty }
    }
}
