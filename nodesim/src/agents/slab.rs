//! Slab allocator with generations, so that queues and timers can refer to objects by number.

use crate::agents::queue::Slot;

/// Slab of objects. A reused slot gets a new generation.
pub(crate) struct Slab<T> {
    items: Vec<(u32, Option<T>)>,
    free: Vec<u32>,
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab { items: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slab<T> {
    /// Returns the slot of the next object.
    pub fn next(&self) -> Slot {
        let index = self.free.last().copied().unwrap_or(self.items.len() as u32);
        Slot { index, generation: self.items.get(index as usize).map_or(0, |(generation, _)| *generation) }
    }

    pub fn insert(&mut self, item: T) -> Slot {
        let slot = self.next();
        match self.free.pop() {
            Some(index) => self.items[index as usize].1 = Some(item),
            None => self.items.push((0, Some(item))),
        }
        slot
    }

    pub fn get(&self, slot: Slot) -> Option<&T> {
        self.items.get(slot.index as usize).filter(|(generation, _)| *generation == slot.generation)?.1.as_ref()
    }

    pub fn get_mut(&mut self, slot: Slot) -> Option<&mut T> {
        self.items.get_mut(slot.index as usize).filter(|(generation, _)| *generation == slot.generation)?.1.as_mut()
    }

    pub fn remove(&mut self, slot: Slot) -> Option<T> {
        let (generation, item) = self.items.get_mut(slot.index as usize)?;
        if *generation != slot.generation {
            return None;
        }
        let item = item.take()?;
        *generation = generation.wrapping_add(1);
        self.free.push(slot.index);
        Some(item)
    }

    /// Returns all objects in order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &T)> {
        self.items.iter().enumerate().filter_map(|(index, (generation, item))| {
            Some((Slot { index: index as u32, generation: *generation }, item.as_ref()?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_slot_has_a_new_generation() {
        let mut slab = Slab::default();
        let first = slab.insert('a');
        assert_eq!(slab.remove(first), Some('a'));
        let second = slab.insert('b');
        assert_eq!((second.index, slab.get(first), slab.get(second)), (first.index, None, Some(&'b')));
        assert_eq!(slab.remove(first), None);
        assert_eq!(slab.iter().count(), 1);
    }
}
