//! The cluster proves to a provider who it is.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};

use super::*;
use crate::identity;
use tumen_model::acl::client_assertion::{AssertionKey, ClientAssertion, PrivateKey};

const REDIRECT: &str = "http://localhost:4649/oidc/callback";

fn method(key: AssertionKey) -> AuthMethodRequest {
    AuthMethodRequest {
        kind: "OIDC".to_string(),
        name: "sso".to_string(),
        config: Some(AuthConfig {
            discovery_url: provider::URL.to_string(),
            client_id: "tumen".to_string(),
            client_secret: SecretText("secret".to_string()),
            pkce: true,
            redirects: vec![REDIRECT.to_string()],
            algorithms: vec!["EdDSA".to_string()],
            claims: map(&[("sub", "user")]),
            assertion: Some(ClientAssertion {
                audiences: Vec::new(),
                key,
                algorithm: String::new(),
                headers: map(&[("x", "y")]),
            }),
            ..AuthConfig::default()
        }),
        ..jwt_method()
    }
}

fn private_key() -> PrivateKey {
    let der = tumen_env::Env::sim(1).entropy.rsa_key();
    let text = BASE64_STANDARD.encode(der);
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n");
    PrivateKey {
        pem: SecretText(pem),
        id: "key-1".to_string(),
        ..PrivateKey::default()
    }
}

/// The part of a token with this number.
fn part(token: &str, number: usize) -> Value {
    let part = token.split('.').nth(number).unwrap();
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_cluster_proves_who_it_is_with_a_signed_token() {
    let mut cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let provider = Provider::start(&mut cluster).await;
    let request = || OidcRequest {
        method: "sso".to_string(),
        redirect: REDIRECT.to_string(),
        nonce: "n".to_string(),
    };
    let sources = [
        (AssertionKey::ClientSecret, "HS256"),
        (AssertionKey::Private(Box::new(private_key())), "RS256"),
        (AssertionKey::Cluster, "RS256"),
    ];
    for (key, algorithm) in sources {
        let is_own = key == AssertionKey::Cluster;
        cluster.put_method(&admin, method(key)).await.unwrap();
        let everybody = rule("sso", "", "management", "");
        cluster.put_rule(&admin, everybody).await.unwrap();
        let begin = SignInWrite::OidcUrl(request());
        let begun = cluster.sign_in(&Caller::Anonymous, begin).await.unwrap();
        let AclObjects::SignIn(SignInObjects::Url(url)) = begun else {
            panic!("{begun:?}");
        };
        let url: Url = url.parse().unwrap();
        let mut query = url.query_pairs().into_owned();
        let state = query.find(|(name, _)| name == "state").unwrap().1;
        provider.lock().login = Some(url);
        provider.lock().user = json!({"sub": "carol"});
        let answer = |issuer: &str| {
            SignInWrite::OidcLogin(Box::new(OidcAnswer {
                request: request(),
                state: state.clone(),
                code: SecretText("right".to_string()),
                issuer: issuer.to_string(),
            }))
        };
        let other = answer("https://other.example");
        let refused = cluster.sign_in(&Caller::Anonymous, other).await;
        assert!(text(refused.unwrap_err()).contains("from another issuer"));
        let own = answer(provider::URL);
        cluster.sign_in(&Caller::Anonymous, own).await.unwrap();

        let token = provider.lock().assertion.take().unwrap();
        let (header, claims) = (part(&token, 0), part(&token, 1));
        assert_eq!(
            (&header["alg"], &header["x"]),
            (&json!(algorithm), &json!("y"))
        );
        assert_eq!(
            (&claims["iss"], &claims["sub"]),
            (&json!("tumen"), &json!("tumen"))
        );
        assert_eq!(claims["aud"], provider::URL);
        if is_own {
            let (ctx, token) = (&cluster.server.ctx, tumen_model::Jwt(token.into()));
            let signed = identity::verified::<Value>(ctx, &ctx.snapshot(), &token);
            assert_eq!(signed, Some(claims));
        }
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_client_is_checked_and_hidden() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let with = |change: fn(&mut PrivateKey)| {
        let mut key = private_key();
        change(&mut key);
        method(AssertionKey::Private(Box::new(key)))
    };
    let mut stored = cluster.put_method(&admin, with(|_| {})).await.unwrap();
    let shown = stored.config.assertion.as_mut().unwrap().pem().unwrap();
    assert_eq!(shown, REDACTED);
    // The key is kept when the shown configuration is sent back.
    let same = AuthMethodRequest {
        config: Some(stored.config),
        ..with(|_| {})
    };
    cluster.put_method(&admin, same).await.unwrap();
    let kept = cluster.server.ctx.snapshot();
    let mut kept = (**kept.acl().auth_method("sso").unwrap()).clone();
    let opened = secrets::acl::open_method(&cluster.server.ctx, &mut kept);
    opened.await.unwrap();
    let kept = kept.config.assertion.as_mut().unwrap().pem().unwrap();
    assert_eq!(*kept, private_key().pem.0);

    type Change = fn(&mut PrivateKey);
    let cases: [(Change, &str); 6] = [
        (|key| key.pem.0.clear(), "either PemKey or PemKeyFile"),
        (
            |key| key.pem.0 = "x".to_string(),
            "not a private key in PEM",
        ),
        (
            |key| key.id.clear(),
            "one of KeyID, PemCert and PemCertFile",
        ),
        (
            |key| key.id_header = "x5t".to_string(),
            "KeyIDHeader must be kid",
        ),
        (
            |key| (key.id, key.certificate) = (String::new(), "x".to_string()),
            "not a certificate in PEM",
        ),
        (
            |key| (key.pem.0, key.pem_file) = (String::new(), "key.pem".to_string()),
            "key.pem is not an absolute path",
        ),
    ];
    for (change, error) in cases {
        let refused = text(cluster.put_method(&admin, with(change)).await.unwrap_err());
        assert!(refused.contains(error), "{refused}");
    }
    cluster.stop().await;
}
