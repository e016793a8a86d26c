//! A cache of freed blocks in front of the system's allocator, for the threads that send load.
//!
//! The VUs of a core allocate the same few sizes in rounds. glibc's own cache holds only seven
//! blocks of a size, and none above 1 KiB, so most of these allocations would take its slow path.
//!
//! Every block comes from the system, with a size that depends only on its layout. So any thread
//! can free any block, with or without a cache.
#![expect(unsafe_code, reason = "implements an allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr::null_mut;

/// The distance between the sizes of blocks, and their alignment.
const STEP_BYTES: usize = 16;
/// glibc adds this header before it rounds a size up. Rounding the same way wastes no memory.
const HEADER_BYTES: usize = if cfg!(target_env = "gnu") { 8 } else { 0 };
/// The number of size classes, which reach up to 8 KiB.
const CLASSES: usize = 512;
/// A cache that reaches this size is emptied, so that sizes that are out of use cannot fill it.
const CACHED_BYTES_MAX: usize = 512 << 10;

#[global_allocator]
static ALLOCATOR: CachingAllocator = CachingAllocator;

thread_local! {
    // It must have no destructor, because registering one may allocate.
    static CACHE: FreeLists = const {
        FreeLists {
            is_enabled: Cell::new(false),
            bytes: Cell::new(0),
            heads: [const { Cell::new(null_mut()) }; CLASSES],
        }
    };
}

/// Makes a thread reuse the blocks that it frees. The same thread must drop this guard.
#[derive(Debug)]
pub struct BlockCache(());

impl BlockCache {
    /// Enables the cache of the calling thread.
    #[must_use]
    pub fn enable() -> Self {
        CACHE.with(|cache| cache.is_enabled.set(true));
        Self(())
    }
}

impl Drop for BlockCache {
    fn drop(&mut self) {
        CACHE.with(|cache| {
            cache.is_enabled.set(false);
            cache.free_all();
        });
    }
}

/// A block size in steps, from 1 to below [`CLASSES`].
#[derive(Clone, Copy)]
struct SizeClass(usize);

impl SizeClass {
    #[inline(always)]
    fn of(layout: Layout) -> Option<Self> {
        // Nothing is cached on Windows. With MinGW, a thread-local variable is itself allocated, and
        // is destroyed before its thread has freed the last block.
        if cfg!(windows) {
            return None;
        }

        // `System` uses a slower function for a size below the alignment.
        let steps = (layout.size().max(STEP_BYTES) + HEADER_BYTES).div_ceil(STEP_BYTES);
        (steps < CLASSES && layout.align() <= STEP_BYTES).then_some(Self(steps))
    }

    #[inline(always)]
    fn layout(self) -> Layout {
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(self.0 * STEP_BYTES - HEADER_BYTES, STEP_BYTES) }
    }
}

/// The layout under which the system knows a block.
#[inline(always)]
fn system_layout(layout: Layout) -> Layout {
    match SizeClass::of(layout) {
        Some(class) => class.layout(),
        // A block must keep its alignment when it grows beyond the classes.
        None => layout.align_to(STEP_BYTES).unwrap_or(layout),
    }
}

/// One list for each size class. A listed block starts with a pointer to the next one, or null.
struct FreeLists {
    is_enabled: Cell<bool>,
    bytes: Cell<usize>,
    heads: [Cell<*mut u8>; CLASSES],
}

impl FreeLists {
    #[inline(always)]
    fn pop(&self, class: SizeClass) -> Option<*mut u8> {
        let block = self.heads[class.0].get();
        if block.is_null() {
            return None;
        }

        // SAFETY: the list owns the block, and `push` has written this pointer.
        self.heads[class.0].set(unsafe { block.cast::<*mut u8>().read() });
        self.bytes.set(self.bytes.get() - class.layout().size());
        Some(block)
    }

    /// Takes over a block. Returns false if the cache is disabled.
    ///
    /// # Safety
    /// The block must be unused, and come from the system with the layout of the class.
    #[inline(always)]
    unsafe fn push(&self, class: SizeClass, block: *mut u8) -> bool {
        if !self.is_enabled.get() {
            return false;
        }

        // SAFETY: every class has the size and the alignment for a pointer.
        unsafe { block.cast::<*mut u8>().write(self.heads[class.0].replace(block)) };
        self.bytes.set(self.bytes.get() + class.layout().size());
        if self.bytes.get() > CACHED_BYTES_MAX {
            self.free_all();
        }
        true
    }

    #[cold]
    #[inline(never)]
    fn free_all(&self) {
        for class in (1..CLASSES).map(SizeClass) {
            while let Some(block) = self.pop(class) {
                // SAFETY: the list owned the block, which has the layout of its class.
                unsafe { System.dealloc(block, class.layout()) };
            }
        }
    }
}

struct CachingAllocator;

// SAFETY: each block comes from `System` with its `system_layout`, which is at least as large and
// as aligned as requested. A cached block is in one list of one thread, and has no other owner.
unsafe impl GlobalAlloc for CachingAllocator {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(class) = SizeClass::of(layout)
            && let Some(block) = CACHE.with(|cache| cache.pop(class))
        {
            return block;
        }
        // SAFETY: the size is above zero.
        unsafe { System.alloc(system_layout(layout)) }
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up the block, and passes the layout that it was allocated for.
        unsafe {
            let is_cached = SizeClass::of(layout)
                .is_some_and(|class| CACHE.with(|cache| cache.push(class, block)));
            if !is_cached {
                System.dealloc(block, system_layout(layout));
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is above zero.
        unsafe { System.alloc_zeroed(system_layout(layout)) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let Ok(new_layout) = Layout::from_size_align(new_size, layout.align().max(STEP_BYTES))
        else {
            return null_mut();
        };
        let cached =
            SizeClass::of(new_layout).and_then(|class| CACHE.with(|cache| cache.pop(class)));

        // SAFETY: the caller owns the block, which has this layout. A cached block is another one,
        // and has room for the new size.
        unsafe {
            let Some(moved) = cached else {
                return System.realloc(
                    block,
                    system_layout(layout),
                    system_layout(new_layout).size(),
                );
            };
            moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
            self.dealloc(block, layout);
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    use std::hint::black_box;

    use proptest::collection::vec as vec_of;
    use proptest::{prop_assert, proptest};

    use super::*;

    #[cfg(unix)]
    fn cached_bytes() -> usize {
        CACHE.with(|cache| cache.bytes.get())
    }

    #[cfg(unix)]
    #[test]
    fn the_cache_is_bounded_and_ends_with_its_guard() {
        let guard = BlockCache::enable();

        drop(black_box(vec![vec![1_u8; 1_000]; 2_000]));
        let while_enabled = cached_bytes();
        drop(guard);
        drop(black_box(vec![1_u8; 1_000]));

        assert!((1..=CACHED_BYTES_MAX).contains(&while_enabled));
        assert_eq!(cached_bytes(), 0);
    }

    proptest! {
        #[test]
        fn resized_blocks_keep_their_contents(changes in vec_of((0..8_u8, 0..15_u32, 0..40_usize), 60)) {
            let _guard = BlockCache::enable();
            let mut blocks: [Vec<u8>; 8] = Default::default();

            for (owner, magnitude, less) in changes {
                let block = &mut blocks[usize::from(owner)];
                block.resize((1_usize << magnitude).saturating_sub(less), owner);
                block.shrink_to_fit();

                prop_assert!(*block == vec![owner; block.len()]);
            }
        }
    }
}
