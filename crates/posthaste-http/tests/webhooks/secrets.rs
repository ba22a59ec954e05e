//! Signing secrets, as tools and editors write them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use posthaste_http::{HttpOptions, HttpPublisher};
use posthaste_test_support::Receiver;
use posthaste_testkit::record;
use sha2::Sha256;

use crate::publish;

#[tokio::test]
async fn quoted_and_wrapped_secrets_sign_with_the_intended_keys() {
    let long = STANDARD.encode([7; 64]);
    let full_line = STANDARD.encode([8; 48]);
    let short = STANDARD.encode([9; 24]);
    let hex = "0f".repeat(32);
    let receiver = Receiver::new();

    for (text, keys) in [
        (format!("whsec_{}\n{}\n", &long[..64], &long[64..]), vec![&long]),
        (format!("{}\r\n{}\r\n{short}", &long[..76], &long[76..]), vec![&long, &short]),
        (format!("{full_line}\n{short}"), vec![&full_line, &short]),
        (format!("\u{feff}\"whsec_{long},{short}\"\r\n"), vec![&long, &short]),
        (format!("'{long}'\n'{short}'"), vec![&long, &short]),
        (format!("{hex}\n"), vec![&hex]),
    ] {
        publish(HttpOptions::new(receiver.url("/")).secret(&text), record("body")).await.unwrap();

        let request = receiver.requests().pop().unwrap();
        let prefix = format!("{}.{}.", request.headers["webhook-id"], request.headers["webhook-timestamp"]);
        let sign = |key: &String| {
            let mac = Hmac::<Sha256>::new_from_slice(&STANDARD.decode(key).unwrap()).unwrap();
            let signature = mac.chain_update(&prefix).chain_update(&request.body).finalize();
            format!("v1,{}", STANDARD.encode(signature.into_bytes()))
        };
        let expected: Vec<_> = keys.into_iter().map(sign).collect();
        assert_eq!(request.headers["webhook-signature"], expected.join(" "), "{text}");
    }
}

#[test]
fn an_unusable_secret_is_refused_with_the_cause() {
    for (text, cause) in [
        ("0f".repeat(64), "96 bytes"),
        ("0f".repeat(32) + " prod", "secret 2"),
        ("0f-_".repeat(8), "not standard base64"),
        ("0f".repeat(32) + "\"", "quote"),
        ("\"\"".to_owned(), "empty"),
    ] {
        let error =
            HttpPublisher::new(HttpOptions::new("http://127.0.0.1").secret(text)).unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("0f"), "{error}");
    }
}
