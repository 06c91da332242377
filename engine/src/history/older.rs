//! The writes of a key before its newest one, in one allocation.
//!
//! The writer appends to the array while readers use it: a version costs 16 bytes and no copy. A new array replaces it
//! when it is full or when the history is trimmed. Like a node of the index, the replaced array is freed when no reader
//! holds a state that refers to it.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::Version;
use crate::Revision;
use crate::sync::{AccessCheck, AtomicU32, AtomicValues};

#[cfg(test)]
thread_local! {
    /// Number of arrays that this thread's trees have allocated.
    pub(crate) static ALIVE: std::cell::Cell<isize> = const { std::cell::Cell::new(0) };
}

/// Pointer to an array of older writes in ascending order. It does not own the array. A leaf of the index contains it,
/// and only holders of a state with that leaf dereference it.
#[derive(Clone, Copy)]
pub(crate) struct OlderVersions(NonNull<ArrayHeader>);

/// Header of an array. The slots follow it.
pub(super) struct ArrayHeader {
    /// The first state that can refer to the array.
    state: u64,
    /// Number of slots.
    capacity: u32,
    /// Number of writes.
    length: AtomicU32,
    /// Lets loom check that no access follows the release.
    access: AccessCheck,
}

/// Main revision, and a combined number: the sub revision in the low 32 bits and the tombstone flag in bit 32.
type Slot = AtomicValues<2>;

const TOMBSTONE: i64 = 1 << 32;

// SAFETY: a copy is a shared reference to atomic slots. The writer owns the array once no reader can access it. Both
// are valid on any thread.
unsafe impl Send for OlderVersions {}
// SAFETY: as above.
unsafe impl Sync for OlderVersions {}

impl OlderVersions {
    /// Layout of an array with `capacity` slots, and the offset of the first slot.
    fn layout(capacity: usize) -> (Layout, usize) {
        let slots = Layout::array::<Slot>(capacity).expect("a key's history fits into memory");
        Layout::new::<ArrayHeader>().extend(slots).expect("a key's history fits into memory")
    }

    /// Allocates an empty array that `state` and later states can refer to.
    fn with_capacity(capacity: usize, state: u64) -> OlderVersions {
        let (layout, slots) = OlderVersions::layout(capacity);
        // SAFETY: the layout is not empty, because it contains the header. Header and slots are written at the offsets
        // of the layout.
        let head = unsafe {
            let Some(start) = NonNull::new(alloc(layout)) else { handle_alloc_error(layout) };
            let head = start.cast::<ArrayHeader>();
            head.write(ArrayHeader {
                state,
                capacity: capacity as u32,
                length: AtomicU32::new(0),
                access: AccessCheck::default(),
            });
            let slots = start.add(slots).cast::<Slot>();
            (0..capacity).for_each(|index| slots.add(index).write(Slot::default()));
            head
        };
        #[cfg(test)]
        ALIVE.with(|alive| alive.set(alive.get() + 1));
        OlderVersions(head)
    }

    pub(super) fn from_raw(head: *mut ArrayHeader) -> Option<OlderVersions> {
        NonNull::new(head).map(OlderVersions)
    }

    pub(super) fn into_raw(older: Option<OlderVersions>) -> *mut ArrayHeader {
        older.map_or(std::ptr::null_mut(), |older| older.0.as_ptr())
    }

    fn head(&self) -> &ArrayHeader {
        // SAFETY: the caller is the writer or holds a state that can refer to the array. `Nodes` does not free arrays
        // of held states.
        let head = unsafe { self.0.as_ref() };
        head.access.read();
        head
    }

    fn slots(&self) -> &[Slot] {
        let capacity = self.head().capacity as usize;
        // SAFETY: as in `head`. `with_capacity` initialized this number of slots.
        unsafe {
            let start = self.0.cast::<u8>().add(OlderVersions::layout(capacity).1).cast::<Slot>();
            std::slice::from_raw_parts(start.as_ptr(), capacity)
        }
    }

    /// The first state that can refer to the array.
    pub fn state(self) -> u64 {
        self.head().state
    }

    /// Number of writes.
    fn len(self) -> usize {
        self.head().length.load(Acquire) as usize
    }

    /// The write at an index, oldest first.
    pub(super) fn get(self, index: usize) -> Option<Version> {
        let slot = self.slots().get(index).filter(|_| index < self.len())?;
        let [main, tail] = slot.load();
        let at = Revision { main, sub: tail as u32 };
        Some(Version { at, tombstone: tail & TOMBSTONE != 0 })
    }

    /// Number of writes for which `before` returns `true`. They all precede the others.
    pub(super) fn partition(self, before: impl Fn(Revision) -> bool) -> usize {
        let mut low = 0;
        let mut high = self.len();
        // Most searches end at the last write.
        let mut middle = high.saturating_sub(1);
        while low < high {
            if self.get(middle).is_some_and(|version| before(version.at)) {
                low = middle + 1
            } else {
                high = middle
            }
            middle = (low + high) / 2;
        }
        low
    }

    /// The last write for which `before` returns `true`; see [`OlderVersions::partition`].
    pub(super) fn last(self, before: impl Fn(Revision) -> bool) -> Option<Version> {
        self.get(self.partition(before).checked_sub(1)?)
    }

    /// Appends a write if a slot is free. Only the writer calls this.
    fn push(self, version: Version) -> bool {
        let length = self.head().length.load(Relaxed);
        let Some(slot) = self.slots().get(length as usize) else { return false };
        slot.store([version.at.main, i64::from(version.at.sub) | if version.tombstone { TOMBSTONE } else { 0 }]);
        self.head().length.store(length + 1, Release);
        true
    }

    /// Appends a write. If the array is full, returns a larger copy, which `state` and later states use.
    pub(super) fn grow(older: Option<OlderVersions>, version: Version, state: u64) -> Option<OlderVersions> {
        if older.is_some_and(|older| older.push(version)) {
            return None;
        }
        // The size of the array with its header is a power of two.
        let length = older.map_or(0, OlderVersions::len);
        let grown = OlderVersions::with_capacity(length * 2 + 1, state);
        (0..length).filter_map(|index| older?.get(index)).for_each(|version| _ = grown.push(version));
        grown.push(version);
        Some(grown)
    }

    /// Copies the writes from `first` to `end` (exclusive).
    pub(super) fn copy(self, first: usize, end: usize, state: u64) -> OlderVersions {
        let copy = OlderVersions::with_capacity(end - first, state);
        (first..end).filter_map(|index| self.get(index)).for_each(|version| _ = copy.push(version));
        copy
    }

    /// Frees the array.
    ///
    /// # Safety
    /// The array must not be accessed afterwards.
    pub unsafe fn free(self) {
        let (layout, _) = OlderVersions::layout(self.head().capacity as usize);
        let slots = std::ptr::from_ref(self.slots()).cast_mut();
        self.head().access.free();
        #[cfg(test)]
        ALIVE.with(|alive| alive.set(alive.get() - 1));
        // SAFETY: `with_capacity` allocated it with this layout and initialized all slots. The caller guarantees that
        // this is the last access.
        unsafe {
            slots.drop_in_place();
            dealloc(self.0.as_ptr().cast(), layout);
        }
    }
}
