//! The store in a directory keeps the contract of stores.

use kit_conformance::StoreWorld;
use kit_controller::FileStore;
use kit_model::StateStore;
use tempfile::TempDir;

struct InDirectory {
    store: FileStore,
    _directory: TempDir,
}

impl InDirectory {
    fn fresh() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        Self {
            store: FileStore::open(directory.path()).expect("a store"),
            _directory: directory,
        }
    }
}

impl StoreWorld for InDirectory {
    fn store(&self) -> &dyn StateStore {
        &self.store
    }
}

kit_conformance::store_promises!(InDirectory::fresh());
