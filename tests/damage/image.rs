//! The content of a directory tree in memory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Files and directories by their relative paths. A directory precedes its content.
#[derive(Clone, Default)]
pub struct Image(pub BTreeMap<PathBuf, Entry>);

#[derive(Clone)]
pub struct Entry {
    pub inode: u64,
    /// `None` for a directory.
    pub content: Option<Arc<[u8]>>,
}

impl Image {
    /// Reads a tree that does not change meanwhile, without its sockets.
    pub fn of(root: &Path) -> Image {
        Image::default().reread(root)
    }

    /// Like [`Image::of`], but shares the memory of unchanged files with this image.
    pub fn reread(&self, root: &Path) -> Image {
        let mut image = Image::default();
        let mut unread = vec![PathBuf::new()];
        while let Some(dir) = unread.pop() {
            for file in fs::read_dir(root.join(&dir)).into_iter().flatten() {
                let file = file.expect("an entry");
                let path = dir.join(file.file_name());
                let metadata = file.metadata().expect("metadata");
                if metadata.file_type().is_socket() {
                    continue;
                }
                let content = metadata.is_file().then(|| {
                    let bytes = fs::read(file.path()).expect("a file");
                    let known = self.0.get(&path).and_then(|entry| entry.content.clone());
                    known.filter(|known| known[..] == bytes[..]).unwrap_or_else(|| bytes.into())
                });
                unread.extend(metadata.is_dir().then(|| path.clone()));
                image.0.insert(path, Entry { inode: metadata.ino(), content });
            }
        }
        image
    }

    /// Replaces the tree at `root` by this image.
    pub fn write_to(&self, root: &Path) {
        if root.exists() {
            fs::remove_dir_all(root).expect("a removal");
        }
        let create = |path: &Path| fs::DirBuilder::new().mode(0o700).create(path).expect("a directory");
        create(root);
        for (path, entry) in &self.0 {
            match &entry.content {
                Some(content) => fs::write(root.join(path), content).expect("a file"),
                None => create(&root.join(path)),
            }
        }
    }

    /// Paths that only one of the images has, or whose content differs.
    pub fn differences<'a>(&'a self, other: &'a Image) -> Vec<&'a Path> {
        let content = |image: &'a Image, path: &Path| image.0.get(path).map(|entry| entry.content.as_deref());
        let paths = self.0.keys().chain(other.0.keys().filter(|path| !self.0.contains_key(*path)));
        paths.map(PathBuf::as_path).filter(|path| content(self, path) != content(other, path)).collect()
    }
}
