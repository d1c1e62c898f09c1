//! Tests single sign-on with an account at an identity provider.

use serde_json::json;
use tumen_test_support::require;

use super::driver::Browser;
use crate::harness::Agent;
use crate::mocks::oidc;

#[test]
fn a_user_signs_in_at_a_provider() {
    require!(Chromium);
    let browser = Browser::start();
    let agent = Agent::with_acl("");
    let (provider, _) = oidc::start(false);
    // The provider is at 127.0.0.1, which is another site for the browser.
    let address = agent.address.replace("127.0.0.1", "localhost");
    let config = json!({
        "OIDCDiscoveryURL": provider,
        "OIDCClientID": "tumen",
        "OIDCClientSecret": "s",
        "SigningAlgs": ["EdDSA"],
        "AllowedRedirectURIs": [format!("{address}/ui/settings/tokens")],
    });
    let config = format!("-config={config}");
    let method = ["acl", "auth-method", "create", "-name=sso", "-type=OIDC"];
    let settings = ["-token-locality=local", "-max-token-ttl=10m", &config];
    agent.ok(&[&method[..], &settings[..]].concat());
    let rule = ["acl", "binding-rule", "create", "-auth-method=sso"];
    agent.ok(&[&rule[..], &["-bind-type=management"]].concat());

    browser.go(&format!("{address}/ui/sign-in?to=/ui/jobs"));
    let link = "document.querySelector('a[href*=\"method=sso\"]')";
    browser.until(&format!("{link} !== null"));
    browser.eval(&format!("{link}.click()"));
    browser.until("document.querySelector('form[action=\"/ui/sign-out\"]') !== null");
    assert_eq!(browser.eval("location.pathname"), json!("/ui/jobs"));
}
