use std::net::{TcpListener, UdpSocket};
use std::process::Command;

use super::*;

/// Returns the largest packet that the script finds on loopback, if `arrives` is this function.
fn largest_packet(arrives: &str) -> String {
    let script = format!("{SCRIPT}\narrives() {{ {arrives}; }}\nlargest_packet 127.0.0.1/9");
    let output = Command::new("sh").arg("-c").arg(script).output().unwrap();
    let facts = Facts(String::from_utf8(output.stdout).unwrap());
    facts.one("mtu").rsplit(' ').next().unwrap().to_owned()
}

#[test]
fn lost_refusal_does_not_lower_the_largest_packet() {
    assert_eq!(
        largest_packet("calls=$((calls + 1)); [ $calls != 1 ]"),
        "1500"
    );
    assert_eq!(largest_packet("[ $2 -le 1400 ]"), "1400");
}

#[test]
fn refusal_is_an_open_port_and_silence_is_not() {
    let udp = || UdpSocket::bind("127.0.0.1:0").unwrap();
    let word = |address: std::net::SocketAddr| format!("127.0.0.1/{}", address.port());
    let (swallows, listens) = (udp(), TcpListener::bind("127.0.0.1:0").unwrap());
    let silent = word(swallows.local_addr().unwrap());
    let free = word(udp().local_addr().unwrap());
    let tcp = word(listens.local_addr().unwrap());
    let script = format!("tcp='{tcp} {free}' udp='{free} {silent}'\n{SCRIPT}");
    let output = Command::new("sh").arg("-c").arg(script).output().unwrap();
    let facts = Facts(String::from_utf8(output.stdout).unwrap());
    assert_eq!(
        Vec::from_iter(facts.all("silent")),
        [format!("udp {silent}")]
    );
    assert_eq!(facts.all("open").count(), 3, "{}", facts.0);
}
