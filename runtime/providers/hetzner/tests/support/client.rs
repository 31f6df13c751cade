//! Tests of the client with a server that has fixed answers.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::json;

use super::*;

/// Returns a client whose requests get these answers in turn, each with its status.
fn client_with(answers: Vec<(u16, Value)>) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = Client::new(Token::Candidate(SecretText::new("token".to_owned())));
    client.endpoint = format!("http://{}/v1", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (status, body) in answers {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream)
                .lines()
                .find(|line| line.as_ref().unwrap().is_empty());
            let headers = "RateLimit-Limit: 1000\r\nRateLimit-Remaining: 0\r\nConnection: close";
            write!(stream, "HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    client
}

fn page(ids: &[u64], total: u64, next: Option<u64>) -> (u16, Value) {
    let servers = Vec::from_iter(ids.iter().map(|id| json!({ "id": id, "unknown": true })));
    let pagination = json!({ "total_entries": total, "next_page": next });
    (
        200,
        json!({ "servers": servers, "meta": { "pagination": pagination } }),
    )
}

async fn ids(client: &Client) -> CloudResult<Vec<u64>> {
    let servers: Vec<Named> = client.list("servers", &[]).await?;
    Ok(servers.iter().map(|server| server.id).collect())
}

#[tokio::test]
async fn deletion_between_pages_hides_no_other_server() {
    let after_deleting_4 = vec![
        page(&[1], 3, None),
        page(&[3, 2], 3, Some(2)),
        page(&[1], 3, None),
    ];
    let client = client_with([vec![page(&[4, 3], 4, Some(2))], after_deleting_4].concat());
    assert_eq!(ids(&client).await.unwrap(), [3, 2, 1]);
}

#[tokio::test]
async fn creation_between_pages_lists_no_server_twice() {
    let client = client_with(vec![page(&[3, 2], 3, Some(2)), page(&[2, 1], 4, None)]);
    assert_eq!(ids(&client).await.unwrap(), [3, 2, 1]);
}

#[tokio::test]
async fn answer_without_the_list_is_no_empty_listing() {
    assert!(ids(&client_with(vec![(200, json!({}))])).await.is_err());
}

#[tokio::test]
async fn nothing_is_sent_just_after_the_limit_is_used_up() {
    let client = client_with(vec![(429, json!({})), page(&[1], 1, None)]);
    for _ in 0..2 {
        let Err(CloudError::Refused(error)) = ids(&client).await else {
            panic!("no refusal");
        };
        assert_eq!(error.class, ErrorClass::Throttled);
        assert!(error.message.contains("its 1000 API requests"), "{error}");
    }
    assert_eq!(client.listing_pace(), ListingPace::of_budget(1000, 0));
}
