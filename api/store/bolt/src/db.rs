//! Read access to a file and its buckets. All numbers of the file are checked before they are used.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::cursor::{Cursor, Node};
use crate::format::{BUCKET_HEAD, COUNT_OVERFLOW, FREELIST, HEAD, Head, META_BYTES, Meta, NO_FREELIST, u64_at};
use crate::{Error, Marks};

/// Exponents of the page sizes that bbolt tries for the second meta: 1 KiB to 16 MiB.
const SECOND_META: std::ops::RangeInclusive<u32> = 0..=14;

/// A file that is open for reading. Pages are read on demand. Concurrent changes of the file lead to errors.
#[derive(Debug)]
pub struct Db {
    path: PathBuf,
    file: File,
    meta: Meta,
    /// Number of complete pages in the file.
    pages: u64,
}

/// The location of a bucket's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket(pub(crate) Place);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The tree below this page.
    Page(u64),
    /// A copy of an inline leaf page, and the id of the page that contained it.
    Inline(u64, Vec<u8>),
}

impl Db {
    /// Opens a file. Data after the last page, for example the checksum of a snapshot, is ignored.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Foreign`] if both metas are invalid; [`Error::Damaged`] for a truncated file.
    pub fn open(path: impl AsRef<Path>) -> Result<Db, Error> {
        let path = path.as_ref();
        let failed = |source| Error::Io { what: "cannot open", path: path.to_owned(), source };
        Db::of(File::open(path).map_err(failed)?, path)
    }

    /// [`Db::open`] for an open file. `path` is used in error texts.
    ///
    /// # Errors
    /// As [`Db::open`].
    pub fn of(file: File, path: impl Into<PathBuf>) -> Result<Db, Error> {
        let path = path.into();
        let length = match file.metadata() {
            Ok(metadata) => metadata.len(),
            Err(source) => return Err(Error::Io { what: "cannot read", path, source }),
        };
        let meta = match newest_meta(&file) {
            Ok(meta) => meta,
            Err(reason) => return Err(Error::Foreign { path, reason: reason.to_owned() }),
        };
        let pages = length / u64::from(meta.page_size);
        if meta.high_water > pages {
            let reason =
                format!("the file is cut short: it has {pages} whole pages and should have {}", meta.high_water);
            return Err(Error::Damaged { path, page: meta.high_water - 1, reason });
        }
        Ok(Db { path, file, meta, pages })
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Size of all pages in bytes, which bbolt reports as the size of the database. The file may be longer.
    pub fn size(&self) -> u64 {
        self.meta.high_water * u64::from(self.meta.page_size)
    }

    /// Number of pages that may be in use.
    pub(crate) fn high_water(&self) -> u64 {
        self.meta.high_water
    }

    /// The bucket that contains all others.
    pub fn root(&self) -> Bucket {
        Bucket(Place::Page(self.meta.root))
    }

    /// Returns a bucket of the root bucket by its name.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Damaged`].
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, Error> {
        let mut cursor = self.cursor(&self.root());
        while let Some(item) = cursor.next()? {
            if item.key == name {
                return item.bucket();
            }
        }
        Ok(None)
    }

    /// Iterates over the records of a bucket in order.
    pub fn cursor(&self, bucket: &Bucket) -> Cursor<'_> {
        Cursor::new(self, bucket.clone(), None)
    }

    /// Like [`Db::cursor`], and marks the pages of the records in `marks`. A page that is already marked is an error.
    pub fn cursor_marking<'a>(&'a self, bucket: &Bucket, marks: &'a Marks) -> Cursor<'a> {
        Cursor::new(self, bucket.clone(), Some(marks))
    }

    /// Reads a page with its overflow pages.
    pub(crate) fn node(&self, id: u64, marks: Option<&Marks>) -> Result<Node, Error> {
        let (head, bytes) = self.read(id)?;
        if let Some(marks) = marks {
            marks.reach(id, head.overflow).map_err(|reason| self.damaged(id, reason))?;
        }
        Node::parse(id, bytes).map_err(|reason| self.damaged(id, reason))
    }

    fn read(&self, id: u64) -> Result<(Head, Vec<u8>), Error> {
        if !(2..self.meta.high_water).contains(&id) {
            return Err(self.damaged(id, "it is referred to and lies outside of the file"));
        }
        let page_size = u64::from(self.meta.page_size);
        let mut bytes = vec![0; self.meta.page_size as usize];
        self.read_at(&mut bytes, id * page_size)?;
        // The smallest page is larger than a page header.
        let head = Head::decode(&bytes).ok_or_else(|| self.damaged(id, "it has no head"))?;
        if head.id != id {
            return Err(self.damaged(id, format!("it calls itself page {}", head.id)));
        }
        if head.overflow > 0 {
            let end = id + 1 + u64::from(head.overflow);
            if end > self.meta.high_water || end > self.pages {
                return Err(self.damaged(id, "its content goes on past the end of the file"));
            }
            let first = bytes.len();
            bytes.resize(((end - id) * page_size) as usize, 0);
            self.read_at(&mut bytes[first..], (id + 1) * page_size)?;
        }
        Ok((head, bytes))
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> Result<(), Error> {
        let failed = |source| Error::Io { what: "cannot read", path: self.path.clone(), source };
        self.file.read_exact_at(bytes, at).map_err(failed)
    }

    /// Returns the free pages, and marks the pages of the freelist itself in `marks`.
    pub(crate) fn freelist(&self, marks: &Marks) -> Result<Option<Vec<u64>>, Error> {
        let id = self.meta.freelist;
        if id == NO_FREELIST {
            return Ok(None);
        }
        let (head, bytes) = self.read(id)?;
        if head.flags != FREELIST {
            return Err(self.damaged(id, "the list of free pages is not one"));
        }
        marks.reach(id, head.overflow).map_err(|reason| self.damaged(id, reason))?;
        let numbers = &bytes[HEAD..];
        let (skip, count) = match head.count {
            COUNT_OVERFLOW => (1, u64_at(numbers, 0).unwrap_or(u64::MAX)),
            count => (0, u64::from(count)),
        };
        let count = usize::try_from(count).ok().filter(|count| *count <= (numbers.len() / 8).saturating_sub(skip));
        let count = count.ok_or_else(|| self.damaged(id, "the list of free pages is longer than its page"))?;
        let ids = (skip..skip + count).filter_map(|index| u64_at(numbers, index * 8));
        Ok(Some(ids.collect()))
    }

    pub(crate) fn damaged(&self, page: u64, reason: impl Into<String>) -> Error {
        Error::Damaged { path: self.path.clone(), page, reason: reason.into() }
    }
}

impl Bucket {
    /// Decodes a bucket from a value of the leaf page `holder`.
    pub(crate) fn decode(holder: u64, value: &[u8]) -> Result<Bucket, &'static str> {
        let root = u64_at(value, 0).filter(|_| value.len() >= BUCKET_HEAD).ok_or("a bucket's head is cut short")?;
        Ok(Bucket(match root {
            0 => Place::Inline(holder, value[BUCKET_HEAD..].to_vec()),
            page => Place::Page(page),
        }))
    }
}

/// Returns the valid meta of the latest transaction.
fn newest_meta(file: &File) -> Result<Meta, &'static str> {
    let read = |at: u64| {
        let mut bytes = [0; HEAD + META_BYTES];
        file.read_exact_at(&mut bytes, at).map_err(|_| "it is too short")?;
        Meta::decode(&bytes[HEAD..])
    };
    match read(0) {
        Ok(first) => Ok(match read(u64::from(first.page_size)) {
            Ok(second) if second.txid > first.txid && second.page_size == first.page_size => second,
            _ => first,
        }),
        // The first meta has the page size. Without it, the position of the second one is unknown.
        Err(reason) => SECOND_META
            .map(|shift| 1024_u64 << shift)
            .find_map(|at| read(at).ok().filter(|meta| u64::from(meta.page_size) == at))
            .ok_or(reason),
    }
}
