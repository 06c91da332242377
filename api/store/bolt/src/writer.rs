//! Writes a file from sorted input, from the leaves to the root. Complete pages are written immediately, so the memory
//! is limited to a few pages and the largest value.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;

use crate::Error;
use crate::format::{
    BRANCH, BUCKET, BUCKET_HEAD, ELEMENT, FREELIST, HEAD, Head, LEAF, MAX_KEY, MAX_VALUE, META, Meta, PAGE_SIZE,
};

/// Number of pages before the data: two metas and an empty freelist.
const FRONT: u64 = 3;
const FREELIST_PAGE: u64 = 2;
/// Maximum size in bytes of an inline bucket, as in bbolt.
const MAX_INLINE: usize = PAGE_SIZE / 4;
/// Minimum number of children of a branch page, except the last one of its level. bbolt needs two in all of them.
const MIN_FLUSH: usize = 3;
const OUT_BUFFER: usize = 1 << 20;

/// The first pages of a file, which depend on all others, and its size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Front {
    pages: Vec<u8>,
    size: u64,
}

impl Front {
    /// Size of the whole file in bytes.
    pub fn file_size(&self) -> u64 {
        self.size
    }
}

enum Output {
    File(File),
    /// Without the wrapper the released [`Writer`] would lose two auto traits. A pass that is cut short is invalid.
    Stream(AssertUnwindSafe<Box<dyn Write + Send + Sync>>),
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Output::File(file) => file.write(bytes),
            Output::Stream(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Output::File(file) => file.flush(),
            Output::Stream(stream) => stream.flush(),
        }
    }
}

/// A file under construction. It is invalid before [`Writer::finish`].
pub struct Writer {
    path: PathBuf,
    out: BufWriter<Output>,
    /// Id of the next page.
    next: u64,
    /// The root bucket and the open buckets in it, outermost first.
    open: Vec<Tree>,
}

/// A bucket under construction.
#[derive(Default)]
struct Tree {
    name: Vec<u8>,
    leaf: Leaf,
    /// Branch levels, lowest first. Empty until the first leaf page is written.
    branches: Vec<Vec<Child>>,
    last: Vec<u8>,
    has_nested: bool,
}

/// Elements of the current leaf page. `data` has the keys and values in the order of the page.
#[derive(Default)]
struct Leaf {
    elements: Vec<(u32, u32, u32)>,
    data: Vec<u8>,
}

struct Child {
    key: Box<[u8]>,
    page: u64,
}

impl Leaf {
    fn size(&self) -> usize {
        HEAD + ELEMENT * self.elements.len() + self.data.len()
    }

    fn push(&mut self, flags: u32, key: &[u8], value: &[u8]) {
        // Both lengths are below 2³¹.
        self.elements.push((flags, key.len() as u32, value.len() as u32));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn first_key(&self) -> Box<[u8]> {
        let length = self.elements.first().map_or(0, |&(_, key, _)| key as usize);
        self.data[..length].into()
    }

    /// Returns the page without its header and the number of elements, and clears the leaf.
    fn take(&mut self) -> (u16, Vec<u8>) {
        let mut body = Vec::with_capacity(self.size() - HEAD);
        let mut at = ELEMENT * self.elements.len();
        for (index, (flags, key, value)) in self.elements.iter().enumerate() {
            // Positions are relative to the element.
            let position = (at - ELEMENT * index) as u32;
            for number in [*flags, position, *key, *value] {
                body.extend_from_slice(&number.to_le_bytes());
            }
            at += (key + value) as usize;
        }
        // A page has fewer than 65,535 elements, because each needs more than 16 bytes.
        let count = self.elements.len() as u16;
        body.append(&mut self.data);
        self.elements.clear();
        (count, body)
    }
}

impl Writer {
    /// Starts a file. `file` must be empty. `path` is used in error texts.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn new(file: File, path: impl Into<PathBuf>) -> Result<Writer, Error> {
        Writer::begin(Output::File(file), path.into(), &[0; FRONT as usize * PAGE_SIZE])
    }

    /// Starts a pass that writes nothing. Its [`Writer::finish_pass`] gives the front for [`Writer::streaming`].
    ///
    /// # Errors
    /// As [`Writer::new`].
    pub fn measuring(path: impl Into<PathBuf>) -> Result<Writer, Error> {
        Writer::begin(Output::Stream(AssertUnwindSafe(Box::new(io::sink()))), path.into(), &[])
    }

    /// Starts a pass that writes the file to `stream` in order. The result is valid only if [`Writer::finish_pass`]
    /// returns `front` again.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn streaming(
        stream: Box<dyn Write + Send + Sync>,
        front: &Front,
        path: impl Into<PathBuf>,
    ) -> Result<Writer, Error> {
        Writer::begin(Output::Stream(AssertUnwindSafe(stream)), path.into(), &front.pages)
    }

    fn begin(output: Output, path: PathBuf, front: &[u8]) -> Result<Writer, Error> {
        let out = BufWriter::with_capacity(OUT_BUFFER, output);
        let mut writer = Writer { path, out, next: FRONT, open: vec![Tree::default()] };
        writer.out.write_all(front).map_err(|error| writer.failed(error))?;
        Ok(writer)
    }

    /// Current size of the file in bytes, including buffered data.
    pub fn size(&self) -> u64 {
        self.next * PAGE_SIZE as u64
    }

    /// Opens a nested bucket in the current one. [`Writer::end_bucket`] closes it.
    ///
    /// # Errors
    /// [`Error::Input`] if `name` is not greater than the last key or name of the current bucket.
    pub fn begin_bucket(&mut self, name: &[u8]) -> Result<(), Error> {
        self.follows(name)?;
        if let Some(tree) = self.open.last_mut() {
            tree.has_nested = true;
        }
        self.open.push(Tree { name: name.into(), ..Tree::default() });
        Ok(())
    }

    /// Adds a record to the current bucket. etcd has none in the root bucket.
    ///
    /// # Errors
    /// [`Error::Input`] for a key that is empty, too long or not greater than the last one, or a value that is too
    /// long; [`Error::Io`].
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if value.len() > MAX_VALUE {
            return Err(self.refuse(format!("a value of {} bytes is too long", value.len())));
        }
        self.follows(key)?;
        self.push(0, key, value)
    }

    /// Closes the current bucket.
    ///
    /// # Errors
    /// [`Error::Input`] if no bucket is open; [`Error::Io`].
    pub fn end_bucket(&mut self) -> Result<(), Error> {
        let mut tree = match self.open.pop() {
            Some(tree) if !self.open.is_empty() => tree,
            root => {
                self.open.extend(root);
                return Err(self.refuse("there is no bucket to end".to_owned()));
            }
        };
        let mut value = vec![0; BUCKET_HEAD];
        if tree.branches.is_empty() && !tree.has_nested && tree.leaf.size() <= MAX_INLINE {
            let (count, body) = tree.leaf.take();
            value.extend_from_slice(&Head { id: 0, flags: LEAF, count, overflow: 0 }.encode());
            value.extend_from_slice(&body);
        } else {
            value[..8].copy_from_slice(&self.end_tree(&mut tree)?.to_le_bytes());
        }
        self.push(BUCKET, &tree.name, &value)
    }

    /// Completes the file. Returns it with its size in bytes. The file is not synced.
    ///
    /// # Errors
    /// [`Error::Input`] if a bucket is still open, or the writer has no file; [`Error::Io`].
    pub fn finish(mut self) -> Result<(File, u64), Error> {
        let Front { pages, size } = self.write_rest()?;
        let path = self.path;
        let Output::File(file) = self.out.into_parts().0 else {
            return Err(Error::Input { path, reason: "it is a stream".to_owned() });
        };
        file.write_all_at(&pages, 0).map_err(|source| Error::Io { what: "cannot write", path, source })?;
        Ok((file, size))
    }

    /// Completes a pass of [`Writer::measuring`] or [`Writer::streaming`].
    ///
    /// # Errors
    /// [`Error::Input`] if a bucket is still open; [`Error::Io`].
    pub fn finish_pass(mut self) -> Result<Front, Error> {
        self.write_rest()
    }

    /// Writes and flushes the remaining pages.
    fn write_rest(&mut self) -> Result<Front, Error> {
        let mut tree = match self.open.pop() {
            Some(root) if self.open.is_empty() => root,
            _ => return Err(self.refuse("a bucket was not ended".to_owned())),
        };
        let root = self.end_tree(&mut tree)?;
        let mut front = vec![0; FRONT as usize * PAGE_SIZE];
        for txid in [2, 1] {
            // The parity of the transaction id selects the page of a meta. Both metas have the same content.
            let page = txid % 2;
            let at = page as usize * PAGE_SIZE;
            let page_size = PAGE_SIZE as u32;
            let meta = Meta { page_size, root, freelist: FREELIST_PAGE, high_water: self.next, txid };
            front[at..at + HEAD].copy_from_slice(&Head { id: page, flags: META, count: 0, overflow: 0 }.encode());
            let meta = meta.encode();
            front[at + HEAD..at + HEAD + meta.len()].copy_from_slice(&meta);
        }
        let freelist = Head { id: FREELIST_PAGE, flags: FREELIST, count: 0, overflow: 0 };
        let at = FREELIST_PAGE as usize * PAGE_SIZE;
        front[at..at + HEAD].copy_from_slice(&freelist.encode());
        self.out.flush().map_err(|error| self.failed(error))?;
        Ok(Front { pages: front, size: self.size() })
    }

    fn follows(&mut self, key: &[u8]) -> Result<(), Error> {
        if key.is_empty() || key.len() > MAX_KEY {
            return Err(self.refuse(format!("a key of {} bytes is not allowed", key.len())));
        }
        match self.open.last_mut() {
            Some(tree) if key > &tree.last[..] => {
                tree.last.clear();
                tree.last.extend_from_slice(key);
                Ok(())
            }
            _ => Err(self.refuse("its keys are not in ascending order".to_owned())),
        }
    }

    fn push(&mut self, flags: u32, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let Some(mut tree) = self.open.pop() else { return Err(self.refuse("it is finished".to_owned())) };
        let full = tree.leaf.size() + ELEMENT + key.len() + value.len() > PAGE_SIZE;
        let flushed = if full && !tree.leaf.elements.is_empty() { self.end_leaf(&mut tree) } else { Ok(()) };
        tree.leaf.push(flags, key, value);
        self.open.push(tree);
        flushed
    }

    fn end_leaf(&mut self, tree: &mut Tree) -> Result<(), Error> {
        let key = tree.leaf.first_key();
        let (count, body) = tree.leaf.take();
        let page = self.page(LEAF, count, &body)?;
        self.adopt(tree, 0, Child { key, page })
    }

    /// Writes the remaining pages of a tree and returns its root page.
    fn end_tree(&mut self, tree: &mut Tree) -> Result<u64, Error> {
        self.end_leaf(tree)?;
        let mut level = 0;
        loop {
            let children = std::mem::take(&mut tree.branches[level]);
            let is_top = level + 1 == tree.branches.len();
            match &children[..] {
                [only] if is_top => return Ok(only.page),
                _ => {
                    let child = self.branch(&children)?;
                    self.adopt(tree, level + 1, child)?;
                }
            }
            level += 1;
        }
    }

    /// Adds a written page to the branch level above it.
    fn adopt(&mut self, tree: &mut Tree, level: usize, child: Child) -> Result<(), Error> {
        if level == tree.branches.len() {
            tree.branches.push(Vec::new());
        }
        let children = &mut tree.branches[level];
        let size: usize = HEAD + children.iter().chain([&child]).map(|child| ELEMENT + child.key.len()).sum::<usize>();
        if size > PAGE_SIZE && children.len() >= MIN_FLUSH {
            // One child is retained, so that the next page of this level has at least two.
            let kept = children.pop();
            let full = std::mem::replace(children, kept.into_iter().chain([child]).collect());
            let parent = self.branch(&full)?;
            return self.adopt(tree, level + 1, parent);
        }
        children.push(child);
        Ok(())
    }

    fn branch(&mut self, children: &[Child]) -> Result<Child, Error> {
        let mut body = Vec::new();
        let mut at = ELEMENT * children.len();
        for (index, child) in children.iter().enumerate() {
            body.extend_from_slice(&((at - ELEMENT * index) as u32).to_le_bytes());
            body.extend_from_slice(&(child.key.len() as u32).to_le_bytes());
            body.extend_from_slice(&child.page.to_le_bytes());
            at += child.key.len();
        }
        children.iter().for_each(|child| body.extend_from_slice(&child.key));
        let page = self.page(BRANCH, children.len() as u16, &body)?;
        Ok(Child { key: children.first().map(|first| first.key.clone()).unwrap_or_default(), page })
    }

    /// Writes a page with the overflow pages that it needs.
    fn page(&mut self, flags: u16, count: u16, body: &[u8]) -> Result<u64, Error> {
        let size = HEAD + body.len();
        let pages = size.div_ceil(PAGE_SIZE);
        // Values are below 2 GiB, so the number of pages fits.
        let head = Head { id: self.next, flags, count, overflow: pages as u32 - 1 };
        let padding = [0; PAGE_SIZE];
        let parts = [&head.encode()[..], body, &padding[..pages * PAGE_SIZE - size]];
        parts.into_iter().try_for_each(|part| self.out.write_all(part)).map_err(|error| self.failed(error))?;
        self.next += pages as u64;
        Ok(head.id)
    }

    fn failed(&self, source: io::Error) -> Error {
        Error::Io { what: "cannot write", path: self.path.clone(), source }
    }

    fn refuse(&self, reason: String) -> Error {
        Error::Input { path: self.path.clone(), reason }
    }
}
