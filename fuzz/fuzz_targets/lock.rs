//! Parses random input as a lock file. Asserts that valid files read back, and that errors have a
//! reason and a valid offset.
#![no_main]

use kit_loader::Lock;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    match Lock::parse(bytes) {
        Ok(lock) => {
            let text = lock.to_text();
            let again = Lock::parse(text.as_bytes()).expect("a written lock file is valid");
            assert_eq!((again.to_text(), &again), (text, &lock));
        }
        Err(error) => assert!(
            !error.reason.is_empty() && error.at <= bytes.len(),
            "{error:?}"
        ),
    }
});
