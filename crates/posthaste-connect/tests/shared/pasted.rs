//! Passwords keep their bytes, even if they look like pasted text.

use posthaste_connect::{ConnectionString, Endpoint, Engine, Parameters, redact_url};

#[test]
fn passwords_with_quotes_and_separators_are_unchanged() {
    for password in
        ["a;", "a;b=c", "a;Host=b;Port=1", "a;Server=b", "\"a\"", "a,password=b", "a,postgres://b"]
    {
        for form in [
            "host=h password=PW",
            "host='h' password='PW'",
            "password=PW host=h",
            "password='PW' user=u",
            "password=PW",
            "\"host=h password=PW\"",
            "postgres://u:PW@h/d",
            "'mysql://u:PW@h/d'",
            "mysql:PW@tcp(h)/d",
        ] {
            let text = form.replace("PW", password);
            let parsed = ConnectionString::parse(&text, Engine::detect(&text).unwrap()).expect(&text);
            assert_eq!(parsed.parameters.get("password"), Some(password), "{text}");
        }

        let url = format!("\"redis://u:{password}@h\"");
        let mut endpoint = Endpoint::parse(&url, Parameters::default()).unwrap();
        assert_eq!(endpoint.parameters.take_secret("password").unwrap().unwrap().expose(), password);
    }
}

#[test]
fn no_damaged_string_panics() {
    let valid = [
        r#"“Host=é;User ID='a''b';Password="c;d";Driver={e}}f}”"#,
        "redis://h:6380,password=a,ssl=True",
        "nats://u:p@a:1, nats://u:p@b:2?subject=s",
    ];
    posthaste_testkit::damaged_text(&valid, |text| {
        let _ = ConnectionString::parse(text, Engine::Postgres);
        let _ = Endpoint::parse(text, Parameters::default());
        let _ = redact_url(text);
    });
}
