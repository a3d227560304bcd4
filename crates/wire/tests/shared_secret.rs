//! The secret that two nodes derive from their keys.

use hotspare_wire::Key;

#[test]
fn only_the_pair_shares_a_secret_for_one_purpose() {
    let [alpha, beta, gamma] = [(); 3].map(|()| Key::generate());
    let secret = alpha.shared_secret(&beta.public(), "one");
    assert!(secret.is_some() && secret == beta.shared_secret(&alpha.public(), "one"));
    assert_ne!(secret, gamma.shared_secret(&beta.public(), "one"));
    assert_ne!(secret, alpha.shared_secret(&beta.public(), "two"));
    assert_eq!(alpha.shared_secret(&[0; 32], "one"), None);
}
