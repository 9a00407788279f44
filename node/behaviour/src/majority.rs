//! Decides whether voters can elect a leader over the links that work.

/// Returns true if one of the `running` voters reaches a majority of all voters, itself included.
pub fn has_electable_voter<T: Copy + PartialEq>(
    running: &[T],
    voter_count: usize,
    is_cut: impl Fn(T, T) -> bool,
) -> bool {
    running.iter().any(|&one| {
        let reached = (running.iter()).filter(|&&other| one == other || !is_cut(one, other));
        reached.count() > voter_count / 2
    })
}
