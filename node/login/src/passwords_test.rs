use std::sync::Arc;

use raftery_replica::caller::Caller;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;
use raftery_state::auth::PasswordHash;
use tokio::sync::mpsc;

use crate::{LoginError, Passwords};

/// Go's bcrypt made this hash of `allmine`; it is in that library's tests.
const HASH_BY_GO: &str = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";

fn passwords() -> Passwords {
    let metrics = Metrics::new();
    Passwords::for_clients(
        4,
        Arc::new(Pool::shared("logins", 1_024, &metrics)),
        &metrics,
    )
}

async fn matches(password: &str, hash: &str) -> bool {
    let hash = PasswordHash(hash.into());
    passwords()
        .matches("a", password.as_bytes(), Some(&hash))
        .await
        .unwrap()
}

#[tokio::test]
async fn hashes_have_the_format_of_go() {
    assert!(matches("allmine", HASH_BY_GO).await);
    let hash = passwords().hash("a", b"", None).await.unwrap();
    let hash = String::from_utf8(hash.0).unwrap();
    assert!(hash.starts_with("$2a$04$"), "{hash}");
    assert!(matches("", &hash).await);
    assert!(matches("", &format!("{hash}\n")).await);
    assert!(!matches("x", &hash).await);
}

#[tokio::test]
async fn only_72_bytes_of_a_password_count() {
    let (passwords, long) = (passwords(), [b'x'; 73]);
    let refused = passwords.hash("a", &long, None).await;
    assert!(matches!(refused, Err(LoginError::PasswordTooLong)));
    let hash = passwords.hash("a", &long[..72], None).await.unwrap();
    assert_eq!(passwords.matches("a", &long, Some(&hash)).await, Ok(true));
    assert_eq!(
        passwords.matches("a", &long[..71], Some(&hash)).await,
        Ok(false)
    );
}

#[tokio::test]
async fn no_password_matches_a_malformed_or_absurdly_costly_hash() {
    let costing = |cost| HASH_BY_GO.replace("$10$", cost);
    for hash in [
        String::new(),
        "é".repeat(30),
        costing("$31$"),
        costing("$99$"),
        costing("$00$"),
    ] {
        assert!(!matches("allmine", &hash).await, "{hash}");
    }
    assert_eq!(passwords().matches("a", b"", None).await, Ok(false));
}

#[tokio::test]
async fn a_hash_is_kept_while_its_password_stays() {
    let first = passwords().hash("a", b"one", None).await.unwrap();
    assert_ne!(passwords().hash("a", b"one", None).await.unwrap(), first);
    let passwords = passwords();
    assert_eq!(
        passwords.hash("a", b"one", Some(&first)).await.unwrap(),
        first
    );
    let second = passwords.hash("a", b"two", Some(&first)).await.unwrap();
    assert_eq!(
        passwords.hash("a", b"two", Some(&first)).await.unwrap(),
        second
    );
    assert_eq!(
        passwords.matches("a", b"two", Some(&second)).await,
        Ok(true)
    );
    // The success is remembered only for that hash.
    assert_eq!(
        passwords.matches("a", b"two", Some(&first)).await,
        Ok(false)
    );
}

#[tokio::test]
async fn connections_with_wrong_passwords_share_one_turn() {
    const SUSPECTS: usize = 50;
    let passwords = Arc::new(passwords());
    let hash = passwords.hash("a", b"right", None).await.unwrap();
    let suspects: Vec<Caller> = (0..SUSPECTS).map(|_| Caller::unique()).collect();
    for suspect in &suspects {
        let check = passwords.matches("a", b"wrong", Some(&hash));
        assert_eq!(suspect.scope(check).await, Ok(false));
    }
    let (sender, mut answers) = mpsc::unbounded_channel();
    let wrong = (0..)
        .zip(suspects)
        .map(|(number, caller)| (caller, format!("wrong {number}")));
    for (caller, password) in wrong.chain([(Caller::unique(), "right".to_owned())]) {
        let (passwords, hash, sender) = (Arc::clone(&passwords), hash.clone(), sender.clone());
        tokio::spawn(caller.scope(async move {
            let _ = sender.send(
                passwords
                    .matches("a", password.as_bytes(), Some(&hash))
                    .await,
            );
        }));
    }
    let mut overtaken_by = 0;
    while answers.recv().await.unwrap() == Ok(false) {
        overtaken_by += 1;
    }
    assert!(overtaken_by < SUSPECTS / 2, "{overtaken_by}");
}
