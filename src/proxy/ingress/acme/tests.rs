mod authority;
mod failures;
mod renewal;
mod variables;

use tokio::task::JoinHandle;

use self::authority::Authority;
use self::variables::Variables;
use super::*;
use crate::catalog::testing::instance;
use crate::ingress::Challenge;
use crate::ingress::variables::to_items;
use crate::routes::certificate::PATH;
use tumen_env::sim::SimWorld;
use tumen_env::tls::{self, Certificate};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86400);
const HOST: &str = "shop.tumen.org";
const ACCOUNT: &str = "ingress/acme/account";
const CERTIFICATE: &str = "ingress/certificates/shop~tumen~org";

struct World {
    _sim: SimWorld,
    env: Env,
    variables: Arc<Variables>,
    routes: watch::Sender<Arc<Routes>>,
    ca: Arc<Authority>,
}

/// The part of an ingress that has to do with certificates. It stops when it is dropped.
struct Running(JoinHandle<()>, Arc<Certificates>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    /// The issuer of the certificate that a client gets.
    fn issuer(&self, host: &str) -> String {
        let identity = self.1.find(Some(host)).unwrap();
        Certificate::read(identity.certificate()).unwrap().issuer
    }
}

fn config(ca: &Authority) -> AcmeConfig {
    AcmeConfig {
        directory: ca.url("dir"),
        email: String::new(),
        trusted: Vec::new(),
        challenge: Challenge::Http,
        external_account: None,
        private_names: false,
        needs_resolver: false,
    }
}

impl World {
    /// With a route for [`HOST`].
    async fn new() -> Self {
        let sim = SimWorld::new(1);
        let env = sim.env("ingress");
        let world = Self {
            ca: Authority::start(&env, "10.0.0.5").await,
            variables: Arc::default(),
            routes: watch::Sender::default(),
            env,
            _sim: sim,
        };
        world.route(&[&format!("web.rule=Host(`{HOST}`)"), "web.tls=true"]);
        world
    }

    fn route(&self, options: &[&str]) {
        let mut service = instance("10.0.0.1", 1, "dc1");
        let tags = options
            .iter()
            .map(|one| format!("traefik.http.routers.{one}"));
        service.tags = tags.collect();
        self.routes.send_replace(Arc::new(Routes::new(&[service])));
    }

    fn spawn(&self, config: AcmeConfig) -> Running {
        let (env, api): (_, Arc<dyn Api>) = (self.env.clone(), self.variables.clone());
        let certificates = Arc::new(Certificates::new(&env, self.routes.subscribe()));
        let ordering = Acme::new(&env, &api, config, &certificates).run(self.routes.subscribe());
        let own = certificates.clone();
        let run = async move {
            tokio::join!(biased; own.stored.follow(&env, &api), ordering);
        };
        Running(tokio::spawn(run), certificates)
    }

    /// Starts an ingress, and lets a minute pass.
    async fn start_with(&self, config: AcmeConfig) -> Running {
        let running = self.spawn(config);
        self.pass(MINUTE).await;
        running
    }

    async fn start(&self) -> Running {
        self.start_with(config(&self.ca)).await
    }

    async fn pass(&self, time: Duration) {
        self.env.clock.sleep(time).await;
    }

    /// Stores a certificate of the first authority with nothing but its key.
    fn store(&self, path: &str, host: &str) -> Items {
        let (key, _) = tls::host_request(host).unwrap();
        let certificate = self
            .ca
            .sign(host, &rcgen::KeyPair::from_pem(&key).unwrap(), 99);
        let items = to_items([("certificate", certificate), ("key", key)]);
        self.variables.put(path, items.clone());
        items
    }
}

#[tokio::test(start_paused = true)]
async fn all_names_of_a_router_are_ordered_but_private_ones() {
    let world = World::new().await;
    let long = format!("{0}.{0}.tumen.org", "x".repeat(60));
    world.route(&[
        "web.rule=Host(`db.service.consul`) || Host(`nas.lan`) || Host(`milan.it`)",
        "web.tls.domains[0].main=tumen.org",
        &format!("web.tls.domains[0].sans=a.home.arpa,b.internal,c.local,d.test,a b.org,*.tumen.org,{long}"),
    ]);
    let public = world.start().await;
    assert_eq!(world.ca.ordered(), ["milan.it", "tumen.org", &long]);
    assert_eq!(public.issuer(&long), "CN=10.0.0.5");
    drop(public);

    let private = AcmeConfig {
        private_names: true,
        ..config(&world.ca)
    };
    let _private = world.start_with(private).await;
    let names = [
        "a.home.arpa",
        "b.internal",
        "c.local",
        "d.test",
        "db.service.consul",
        "nas.lan",
    ];
    assert_eq!(world.ca.ordered()[3..], names);
}

#[tokio::test(start_paused = true)]
async fn the_operator_can_require_a_resolver() {
    let world = World::new().await;
    world.route(&[
        "a.rule=Host(`a.org`)",
        "a.tls=true",
        "b.rule=Host(`b.org`)",
        "b.tls.certresolver=le",
    ]);
    let strict = AcmeConfig {
        needs_resolver: true,
        ..config(&world.ca)
    };
    let ingress = world.start_with(strict).await;
    let issuers = ["a.org", "b.org", "c.org"].map(|host| ingress.issuer(host));
    assert_eq!(issuers, ["CN=a.org", "CN=10.0.0.5", "CN=localhost"]);
}

#[test]
fn public_authorities_are_known_by_their_hosts() {
    for (directory, is_public) in [
        (
            "https://acme-staging-v02.api.letsencrypt.org/directory",
            true,
        ),
        ("https://acme.zerossl.com/v2/DV90", true),
        ("https://dv.acme-v02.api.pki.goog/directory", true),
        ("https://ca.internal/letsencrypt.org", false),
        ("https://notletsencrypt.org/directory", false),
    ] {
        assert_eq!(is_public_directory(directory), is_public, "{directory}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_account_is_replaced_however_the_authority_says_so() {
    for refusal in [
        (400, "accountDoesNotExist"),
        (403, "unauthorized"),
        (400, "malformed"),
    ] {
        let world = World::new().await;
        let ingress = world.start().await;
        world.ca.state.lock().accounts.clear();
        world.ca.state.lock().unknown_account = Some(refusal);
        world.route(&["web.rule=Host(`a.org`) || Host(`b.org`)", "web.tls=true"]);
        world.pass(MINUTE).await;
        assert_eq!(ingress.issuer("b.org"), "CN=10.0.0.5", "{refusal:?}");
        assert_eq!(world.ca.state.lock().registrations.len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn an_account_that_may_not_order_a_host_is_kept() {
    let world = World::new().await;
    world.ca.state.lock().refusal = Some((403, "unauthorized", String::new()));
    let _ingress = world.start().await;
    assert_eq!(world.ca.ordered(), [HOST]);
    assert_eq!(world.ca.state.lock().registrations.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_account_is_bound_to_the_external_one() {
    let world = World::new().await;
    let external = |key| ExternalAccount::new("kid-1".to_string(), key);
    assert_eq!(external("-_8"), external("+/8="));
    assert_eq!(external("not Base64"), None);
    let bound = AcmeConfig {
        external_account: external("-_8"),
        ..config(&world.ca)
    };
    let _ingress = world.start_with(bound).await;
    let state = world.ca.state.lock();
    assert!(state.registrations[0]["externalAccountBinding"]["signature"].is_string());
}
