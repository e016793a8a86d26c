use super::*;

const NOW: WallTime = WallTime(500);

/// The state after the first changes of the golden file: three tokens are created, a manager joins
/// and is seen, and its token is revoked.
fn after_changes(count: usize) -> Admissions {
    let mut admissions = Admissions::default();
    for line in include_str!("../../../golden/admissions-1.jsonl").lines().take(count) {
        admissions.apply(&serde_json::from_str(line).unwrap(), NOW).unwrap();
    }
    admissions
}

fn manager(token: &str, key: &str) -> Join {
    Join {
        token: token.repeat(8),
        key: key.to_owned(),
        name: "us-1".to_owned(),
        roles: [Role::Manager].into(),
        datacenter: "us".into(),
        address: Some("10.0.0.8:7700".parse().unwrap()),
        has_manager_ledger: false,
    }
}

#[test]
fn changes_of_format_1_open() {
    let admissions = after_changes(6);

    let states: Vec<TokenState> = admissions.tokens(NOW).iter().map(|token| token.state).collect();
    assert_eq!(states, [TokenState::Revoked, TokenState::Valid, TokenState::Valid]);
    let book = admissions.address_book();
    assert_eq!(book.managers_of("us").collect::<Vec<_>>(), ["10.0.0.7:7700".parse().unwrap()]);
    assert!(book.revoked_tokens.contains("aaaaaaaa"));
}

#[test]
fn only_the_machine_that_has_used_a_token_may_ask_again() {
    let mut admissions = after_changes(4);
    let rival = manager("a", "key-1");

    let applied = admissions.apply(&AdmissionChange::Joined(rival.clone()), NOW);

    assert_eq!(applied, None, "another gate has committed its join first");
    assert_eq!(admissions.check_join(&rival, NOW), Err(JoinRefusal::Used("us-0".to_owned())));
    assert_eq!(admissions.check_join(&manager("a", "key-0"), NOW), Ok(()));
}

#[test]
fn a_second_manager_waits_until_the_first_has_created_the_ledger() {
    let second = manager("b", "key-1");

    let [early, late] = [4, 5].map(|changes| after_changes(changes).check_join(&second, NOW));

    assert!(matches!(early, Err(JoinRefusal::Wait(why)) if why.contains("us-0")));
    assert_eq!(late, Ok(()));
}

#[test]
fn a_wrong_secret_reveals_nothing_about_its_token() {
    let admissions = after_changes(6);

    let check = |id: &str, hash, at| admissions.check(&id.repeat(8), hash, None, at).err();

    assert_eq!(check("a", "hash-b", NOW), Some(JoinRefusal::WrongToken));
    assert_eq!(check("a", "hash-a", NOW), Some(JoinRefusal::Revoked));
    assert_eq!(check("c", "hash-c", WallTime(999)), None);
    assert_eq!(check("c", "hash-c", WallTime(1_000)), Some(JoinRefusal::Expired));
}
