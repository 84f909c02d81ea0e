//! What a job stores about its closed ports, from feature level 10 on.

use aurora_base::tagged::{Decoder, Encoder};
use aurora_model::{ExposedPort, RuntimeConfig};

#[test]
fn users_of_a_port_and_closed_other_ports_are_frozen() {
    let runtime = RuntimeConfig {
        expose: vec![ExposedPort {
            name: "kv".to_owned(),
            port: 6379,
            is_public: false,
            check: None,
            uses_proxy_protocol: false,
            users: vec!["shop".to_owned()],
            drain_secs: 10,
            target: None,
            is_http: false,
        }],
        closes_other_ports: true,
        ..RuntimeConfig::default()
    };
    let bytes = Encoder::message(Vec::new()).finish(&runtime);
    assert_eq!(
        hex::encode(&bytes),
        "1590808020010ea302026b76eb310a010473686f7001"
    );
    assert_eq!(Decoder::message(&bytes).finish(), Ok(runtime));
}
