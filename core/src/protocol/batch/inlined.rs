//! Moves records without copies through memory. Such a copy reads two fields at once just after
//! they were written one by one, which stalls store forwarding.

use core::mem::ManuallyDrop;

use arrayvec::ArrayVec;

/// Returns the record, and the result of a call that panics only on a defect. The record leaks
/// then: to be dropped during a panic, it would need an address.
#[inline(always)]
pub(crate) fn holding<T, R>(record: T, call: impl FnOnce() -> R) -> (T, R) {
    let record = ManuallyDrop::new(record);
    let result = call();
    (ManuallyDrop::into_inner(record), result)
}

/// Does what `ArrayVec::push` does. Without link-time optimization, that is inlined only if it
/// happens to be in the codegen unit of its caller.
#[inline(always)]
#[expect(unsafe_code, reason = "each safe way is such a call")]
pub(crate) fn push<T, const N: usize>(values: &mut ArrayVec<T, N>, value: T) {
    let len = values.len();
    let (value, ()) = holding(
        value,
        #[inline(always)]
        || assert!(len < N, "invariant: the caller has left room"),
    );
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
