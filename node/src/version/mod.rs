//! The version and commit of this binary. [`protocol::build`] has the version, and carries both to the other crates.

#[cfg(test)]
mod commit;

use protocol::build::{self, Build};
use std::sync::LazyLock;

/// Makes the commit known to every crate of this process. Call it before anything prints a version.
pub(crate) fn init() {
    build::set_commit(env!("RINGLOG_COMMIT"));
}

/// What follows the program's name in `--version` and the banner: `0.5.0 (1a2b3c4d)`.
pub(crate) fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        init();
        Build::current().to_string()
    });
    &TEXT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installed_package_has_the_products_version() {
        let manifest = include_str!("../../../packaging/ringlog/Cargo.toml");
        let line = format!("version = \"{}\"", build::VERSION);
        assert!(manifest.lines().any(|it| it == line), "packaging/ringlog/Cargo.toml needs the line {line}");
    }

    #[test]
    fn the_libraries_satisfy_what_cargo_add_has_recorded() {
        assert!(env!("CARGO_PKG_VERSION").starts_with("0.1."));
    }
}
