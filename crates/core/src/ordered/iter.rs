//! Iterates over the leaves of a map. `Flatten` would copy the body of each loop three times.

/// Yields the entries of `front`, then of each leaf in `middle`, then of `back`.
#[derive(Debug, Clone)]
pub struct Iter<Leaves, Leaf> {
    pub(super) front: Leaf,
    pub(super) middle: Leaves,
    pub(super) back: Leaf,
}

impl<Leaves, Leaf: Default> Iter<Leaves, Leaf> {
    pub(super) fn of(middle: Leaves) -> Self {
        let (front, back) = Default::default();
        Self {
            front,
            middle,
            back,
        }
    }
}

/// A stored entry, or a reference to one.
pub trait Stored {
    /// The key and value as an iterator yields them.
    type Pair;

    /// Separates the key from the value.
    fn pair(self) -> Self::Pair;
}

impl<K, V> Stored for (K, V) {
    type Pair = Self;

    fn pair(self) -> Self {
        self
    }
}

impl<'a, K, V> Stored for &'a (K, V) {
    type Pair = (&'a K, &'a V);

    fn pair(self) -> Self::Pair {
        (&self.0, &self.1)
    }
}

impl<'a, K, V> Stored for &'a mut (K, V) {
    type Pair = (&'a K, &'a mut V);

    fn pair(self) -> Self::Pair {
        (&self.0, &mut self.1)
    }
}

impl<Leaves, Leaf> Iterator for Iter<Leaves, Leaf>
where
    Leaves: Iterator<Item: IntoIterator<IntoIter = Leaf>>,
    Leaf: Iterator<Item: Stored>,
{
    type Item = <Leaf::Item as Stored>::Pair;

    #[inline(never)]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.front.next() {
                return Some(entry.pair());
            }
            match self.middle.next() {
                Some(leaf) => self.front = leaf.into_iter(),
                None => return self.back.next().map(Stored::pair),
            }
        }
    }
}

impl<Leaves, Leaf> DoubleEndedIterator for Iter<Leaves, Leaf>
where
    Leaves: DoubleEndedIterator<Item: IntoIterator<IntoIter = Leaf>>,
    Leaf: DoubleEndedIterator<Item: Stored>,
{
    #[inline(never)]
    fn next_back(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.back.next_back() {
                return Some(entry.pair());
            }
            match self.middle.next_back() {
                Some(leaf) => self.back = leaf.into_iter(),
                None => return self.front.next_back().map(Stored::pair),
            }
        }
    }
}

/// Defines an iterator over one half of each pair. Unlike `impl Iterator`, it ends its borrow at its last use.
macro_rules! half {
    ($name:ident, $item:ident, $field:tt) => {
        #[derive(Debug, Clone)]
        pub struct $name<I>(pub(super) I);

        impl<K, V, I: Iterator<Item = (K, V)>> Iterator for $name<I> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                Some(self.0.next()?.$field)
            }
        }

        impl<K, V, I: DoubleEndedIterator<Item = (K, V)>> DoubleEndedIterator for $name<I> {
            fn next_back(&mut self) -> Option<$item> {
                Some(self.0.next_back()?.$field)
            }
        }
    };
}

half!(Keys, K, 0);
half!(Values, V, 1);
