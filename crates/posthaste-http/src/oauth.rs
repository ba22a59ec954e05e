//! The client credentials grant of OAuth 2 (RFC 6749, section 4.4).

mod cache;
mod endpoint;
mod options;

pub(crate) use self::cache::{Token, TokenCache};
pub(crate) use self::endpoint::TokenEndpoint;
pub use self::options::OAuthOptions;
