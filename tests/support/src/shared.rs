//! The URLs of the servers that tests share. nextest gives a test only the URLs that its name or its crate asks for.

pub fn postgres_url() -> String {
    url("POSTHASTE_TEST_POSTGRES", "postgres")
}

/// A pooler in transaction mode, in front of [`postgres_url`].
pub fn pooler_url() -> String {
    url("POSTHASTE_TEST_POSTGRES_POOLER", "pooler")
}

pub fn mysql_url() -> String {
    url("POSTHASTE_TEST_MYSQL", "mysql")
}

pub fn mariadb_url() -> String {
    url("POSTHASTE_TEST_MARIADB", "mariadb")
}

pub fn rabbitmq_url() -> String {
    url("POSTHASTE_TEST_RABBITMQ", "rabbitmq")
}

fn url(variable: &str, need: &str) -> String {
    let url = std::env::var(variable).unwrap_or_default();
    assert!(!url.is_empty(), "{variable} is not set: give the test #[needs({need})], and run it with ./test");
    url
}
