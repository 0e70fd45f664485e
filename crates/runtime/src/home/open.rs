//! Opens the key and the stores of a home. The daemon and [`Node::open`] both start here.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use overlane_core::identity::Account;
use overlane_home::files;
use overlane_home::internal::{DailyKeyFile, QueueKeys};
use overlane_storage_native::StoreSummary;
use zeroize::Zeroizing;

use super::membership::MembershipFile;
use super::tenancy::{Claim, Turn};
use super::{
    Config, Home, HomeError, HomeLock, Hosted, KeyLock, Settings, Sources, Stillness, check_ripe,
};
use crate::runtime::Clock;
use crate::{Node, NodeBuilder, NodeError};

/// A locked home whose replay store is open.
#[non_exhaustive]
pub struct OpenHome {
    /// A builder with the home's key, stores and configuration.
    pub builder: NodeBuilder,
    /// The home's lock. Every store and `stillness` share it, so it outlives the last write.
    pub lock: Arc<HomeLock>,
    /// Pauses writes to all stores during a [`backup`](super::backup()).
    pub stillness: Stillness,
    /// The replay store as it was when opened.
    pub replay: StoreSummary,
    /// Set if the stores are in PostgreSQL. `replay.folder` is then the database's URL.
    #[cfg(feature = "postgres")]
    pub postgres: Option<super::ActiveHome>,
}

impl Home {
    /// Reads the key, locks the home and opens its replay store. Blocks.
    ///
    /// The other stores are opened or created when the node starts. One that is damaged disables only
    /// its own service, which [`Node::watch_health`] reports.
    ///
    /// With `postgres.url`, this takes the database's lease, and fails with `postgres/in_use` if a
    /// running node has it. The node shuts down if it loses the lease.
    ///
    /// # Errors
    /// [`NodeError::Home`] if the key cannot be read or the home is in use, [`NodeError::Backup`] for
    /// a backup or a recently restored home, and [`NodeError::Store`] for a damaged replay store.
    pub fn open(&self, settings: &Settings, key_lock: &KeyLock) -> Result<OpenHome, NodeError> {
        #[cfg(feature = "postgres")]
        if let Some(postgres) = self.postgres(settings)? {
            return postgres.open(key_lock);
        }
        #[cfg(not(feature = "postgres"))]
        self.refuse_postgres(settings)?;
        let resolved = self.resolved();
        let (mut builder, queue_keys) = self.builder(settings, key_lock)?;
        let kind = settings.config.store;
        let lock = Arc::new(self.lock()?);
        check_ripe(self)?;
        let stillness = Stillness::holding(Arc::clone(&lock));
        let home = self.held_by(&lock);
        if home.dir() != resolved.dir() {
            // A link was repointed while the key was decrypted, so the key may be another home's.
            let path = self.dir().to_owned();
            return Err(HomeError::Lost { path }.into());
        }
        let store = home.open_store(kind)?;
        let mut replay = store.summary();
        // Reports show the path as the caller wrote it.
        replay.folder = self.store_path();
        let unlocked = Self(home.with_queue_keys(queue_keys));
        builder.home_stores = unlocked.stores(store, kind, settings.config.leaf, &stillness);
        Ok(OpenHome {
            builder: home.with_files(builder, settings, Arc::clone(&lock))?,
            lock,
            stillness,
            replay,
            #[cfg(feature = "postgres")]
            postgres: None,
        })
    }

    /// A builder with the home's settings and key, and the keys of its queue store.
    pub(super) fn builder(
        &self,
        settings: &Settings,
        key_lock: &KeyLock,
    ) -> Result<(NodeBuilder, QueueKeys), NodeError> {
        let config = &settings.config;
        let mut builder = configured(config)?;
        Ok(if self.is_delegated()? {
            let key = self.delegated(key_lock)?;
            // A clock that is behind may be corrected while the node runs.
            let issued_ms = key.delegation().map_or(0, |it| it.life().issued_ms);
            let signer = key.signer(config.network, Clock::wall_ms().max(issued_ms))?;
            builder.daily_keys = Some(DailyKeyFile::new(self, key.account(), &key.queue_keys()));
            (builder.delegated(signer, key.sealing()), key.queue_keys())
        } else {
            let account = self.account(key_lock)?;
            let queue_keys = QueueKeys::of_account(self, &account)?;
            builder.daily_keys = Some(DailyKeyFile::new(self, account.key(), &queue_keys));
            (builder.account(account), queue_keys)
        })
    }

    /// Adds the home's small files. `held` is dropped once the node has saved the last of them.
    pub(super) fn with_files(
        &self,
        builder: NodeBuilder,
        settings: &Settings,
        held: impl Send + 'static,
    ) -> Result<NodeBuilder, NodeError> {
        let home = self.clone();
        let builder = builder.membership_store(MembershipFile::of(self));
        let mut builder = builder.neighbours(self.neighbours(), move |neighbours| {
            let _held = &held;
            if let Err(error) = home.keep_neighbours(neighbours) {
                tracing::warn!(%error, "cannot save the addresses of neighbours");
            }
        });
        builder.addresses.home = Some(self.0.clone());
        builder.daily_keys = builder.daily_keys.map(|file| file.in_home(self));
        builder.overlay.choice = self.choice(settings);
        builder.held_home = Some(self.clone());
        builder.home_settings = Some(Arc::new(settings.clone()));
        builder.restore_shares = true;
        builder.groups_restored_ms = self.unmarked_restore_ms();
        builder.share_indexes = Some(self.dir().join("share-indexes"));
        builder.last_port = Some(self.dir().join("last-port"));
        builder.contacts = self.contacts(settings.config.accept)?;
        builder
            .contacts
            .confine_posts(settings.config.confines_posts);
        Ok(builder)
    }

    fn create_or_open(
        &self,
        key_lock: Option<KeyLock>,
        claim: Weak<()>,
    ) -> Result<NodeBuilder, NodeError> {
        let turn = Turn::take(self);
        if claim.strong_count() == 0 {
            // The caller has stopped waiting.
            return Err(NodeError::Closed);
        }
        // Stores without a key belong to an account whose key is missing. Never replace that account.
        if !self.is_initialised()?
            && !files::exists(&self.store_path())?
            && !files::exists(&self.marker_path())?
        {
            let config = Config {
                // The daemon's fixed port would allow only one node per machine.
                listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
                ..Config::default()
            };
            self.init_founder(
                &random_account()?,
                &config,
                key_lock.as_ref().unwrap_or(&KeyLock::Open),
            )?;
        }
        let settings = self.settings(&Sources::default())?;
        let key_lock =
            key_lock.map_or_else(|| self.configured_key_lock(&settings.config.key), Ok)?;
        let opened = self.open(&settings, &key_lock)?;
        turn.record(&opened.lock, claim);
        let (home, store_kind) = (self.held_by(&opened.lock), opened.replay.kind.name());
        #[cfg(feature = "postgres")]
        let (home, store_kind) = opened
            .postgres
            .map_or((home, store_kind), |active| (active.home, "postgres"));
        let mut builder = opened.builder;
        builder.plan.home = Some(Hosted {
            home,
            settings,
            lock: opened.lock,
            stillness: opened.stillness,
            store_kind,
            store_path: opened.replay.folder,
        });
        Ok(builder)
    }
}

/// Applies every setting that concerns the node itself, as opposed to the daemon around it.
fn configured(config: &Config) -> Result<NodeBuilder, NodeError> {
    let builder = Node::builder()
        .network(config.network)
        .listen(config.listen)
        .limits(config.limits)
        .links_bind(config.links.bind.unwrap_or([0; 4].into()))
        .links_ports(config.links.ports)
        .require_direct(config.links.require_direct)
        .ice_servers(config.ice_servers.clone())?
        .inbox_mails(config.inbox_mails)
        .group_host_gone(Duration::from_millis(config.groups.host_gone_ms))
        .group_retention(config.groups.retention());
    let mut builder = config.peers.iter().fold(builder, NodeBuilder::peer);
    builder.absence_limit =
        Some(Duration::from_millis(config.absence_limit_ms)).filter(|limit| !limit.is_zero());
    if config.postgres_url.is_none()
        && config
            .postgres_namespaces
            .as_ref()
            .is_some_and(|namespaces| !namespaces.is_empty())
    {
        tracing::warn!(
            "postgres.namespaces has no effect without postgres.url: no message goes to SQL"
        );
    }
    let advertised = config.advertised.iter().cloned();
    let builder = advertised.fold(builder, NodeBuilder::advertise);
    let builder = config
        .public_urls
        .iter()
        .cloned()
        .fold(builder, NodeBuilder::public_url);
    let builder = config
        .leaves_max
        .into_iter()
        .fold(builder, NodeBuilder::leaves_max);
    let builder = config.name.iter().fold(builder, NodeBuilder::name);
    Ok(builder
        .web(config.http.web())
        .links_discover(config.links_discover)
        .accept(config.accept)
        .relay(config.relaying.enabled)
        .relay_limit(config.relaying.quota)
        .hold_mail(config.holds_mail)
        .leaf(config.leaf)
        .stay_in_ring(config.stays_in_ring)
        .quotas(config.quotas.clone())
        .queue_limits(config.queues)
        .inbox_copies(config.inbox_copies)
        .inbox_lifetime(Duration::from_millis(config.inbox_lifetime_ms)))
}

pub(crate) fn random_account() -> Result<Account, HomeError> {
    let failed = |cause| HomeError::Random { cause };
    let mut seed = Zeroizing::new([0; 32]);
    getrandom::fill(seed.as_mut_slice()).map_err(|error| failed(error.to_string()))?;
    Account::ed25519(seed).map_err(|error| failed(error.to_string()))
}

impl NodeBuilder {
    /// Opens or creates a home as [`Node::open`] does, without starting the node.
    ///
    /// Settings made on the returned builder override `config.toml` and are not saved, except for
    /// [`private`](Self::private) and [`team`](Self::team). `OVERLANE_*` environment variables are ignored.
    ///
    /// # Errors
    /// Those of [`Home::open`], and [`NodeError::Home`] for an invalid `config.toml`.
    pub async fn open(path: impl AsRef<Path>) -> Result<Self, NodeError> {
        open_in_background(path.as_ref(), None).await
    }

    /// Like [`open`](Self::open), but `key_lock` decrypts the account key, or encrypts a new one.
    ///
    /// # Errors
    /// Those of [`open`](Self::open).
    pub async fn open_sealed(path: impl AsRef<Path>, key_lock: KeyLock) -> Result<Self, NodeError> {
        open_in_background(path.as_ref(), Some(key_lock)).await
    }
}

async fn open_in_background(
    path: &Path,
    key_lock: Option<KeyLock>,
) -> Result<NodeBuilder, NodeError> {
    // The program may change its working directory while the node runs.
    let home = Home::at(std::path::absolute(path).map_err(HomeError::io("resolve", path))?);
    let claim = Claim::default();
    let watched = Arc::downgrade(&claim);
    let opened = tokio::task::spawn_blocking(move || home.create_or_open(key_lock, watched)).await;
    let mut builder = opened.map_err(|_| NodeError::Broken)??;
    builder.plan.claim = Some(claim);
    Ok(builder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Quota;

    #[test]
    fn quota_keys_reach_the_builder() {
        let mut config = Config {
            inbox_lifetime_ms: 604_800_000,
            ..Config::default()
        };
        config.quotas.direct = Quota::per_second(1, 2);
        config.quotas.relayed = Quota::per_second(3, 0);
        let peer = overlane_core::Did([1; 20]);
        config.quotas.peers.insert(peer, Quota::per_second(4, 0));
        let builder = configured(&config).unwrap();
        assert_eq!(builder.setup.mail_lifetime_ms, 604_800_000);
        assert_eq!(builder.quotas, config.quotas);
    }
}
