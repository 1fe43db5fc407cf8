//! Without link-time optimization, `ArrayVec::push` is inlined only if it happens to be in the
//! codegen unit of its caller. As a call, it copies each record again.

use arrayvec::ArrayVec;

/// Does what `ArrayVec::push` does.
#[inline(always)]
#[expect(unsafe_code, reason = "each safe way is such a call")]
pub(crate) fn push<T, const N: usize>(values: &mut ArrayVec<T, N>, value: T) {
    let len = values.len();
    assert!(len < N, "invariant: the caller has left room");
    // SAFETY: the slot is within the capacity, and is written before it counts.
    unsafe {
        values.as_mut_ptr().add(len).write(value);
        values.set_len(len + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "has left room")]
    fn values_are_added_up_to_the_capacity() {
        let mut values = ArrayVec::<_, 2>::from_iter(["a"]);
        push(&mut values, "b");
        assert_eq!(values[..], ["a", "b"]);
        push(&mut values, "c");
    }
}
