use hyperscale_api::{Problem, RequestError};
use hyperscale_mock_server::{MockServer, Response};

use super::*;

const HOUR: Duration = Duration::from_hours(1);
const BODY: &str = r#"{"key": "only"}"#;

fn refusal(kind: RequestErrorKind) -> Response {
    let problem = Problem::from(RequestError { kind, message: "refused".to_owned() });
    Response::status(&format!("{} Refused", problem.status))
        .body(serde_json::to_vec(&problem).unwrap())
}

fn acceptance() -> Response {
    Response::ok().body(serde_json::to_vec(&Accepted { job: JobId::from_parts(1, 2) }).unwrap())
}

fn gate_with(responses: Vec<Response>) -> MockServer {
    MockServer::http(move |request| responses[request.index].clone())
}

fn submission_to(gates: &[&MockServer], wait_max: Duration) -> Resubmission {
    let addresses = gates.iter().map(|gate| gate.address().to_string()).collect();
    Resubmission::of_body(&Api::new(addresses, None), BODY.into(), wait_max)
}

async fn repeat_without_pauses(submission: &mut Resubmission) -> Result<JobId, SubmitError> {
    loop {
        if let SubmitAttempt::Accepted(job) = submission.attempt().await? {
            return Ok(job);
        }
    }
}

#[tokio::test]
async fn the_same_submission_is_repeated_through_each_kind_of_outage() {
    let gate = gate_with(vec![
        refusal(RequestErrorKind::NoDatacenter),
        Response::close(),
        refusal(RequestErrorKind::NotReady),
        Response::status("502 Bad Gateway"),
        acceptance(),
    ]);

    repeat_without_pauses(&mut submission_to(&[&gate], HOUR)).await.unwrap();

    let requests = gate.requests();
    assert_eq!(requests.len(), 5);
    assert!(requests.iter().all(|request| request.body_text() == BODY));
}

#[tokio::test]
async fn a_job_over_the_quota_is_refused_at_once() {
    let gate = gate_with(vec![refusal(RequestErrorKind::OverQuota)]);
    let mut submission = submission_to(&[&gate], HOUR);

    let outcome = submission.attempt().await;

    assert!(matches!(outcome, Err(SubmitError::Refused(_))), "{outcome:?}");
    assert!(!submission.may_have_started());
}

#[tokio::test]
async fn without_time_to_wait_each_gate_is_asked_once() {
    let first = gate_with(vec![Response::close()]);
    let second = gate_with(vec![refusal(RequestErrorKind::NoDatacenter)]);
    let mut submission = submission_to(&[&first, &second], Duration::ZERO);

    repeat_without_pauses(&mut submission).await.unwrap_err();

    assert_eq!([first.requests().len(), second.requests().len()], [1, 1]);
    assert!(submission.may_have_started(), "the first gate has read the submission");
}

#[tokio::test]
async fn a_job_that_may_have_run_is_not_submitted_after_its_key_has_expired() {
    let cases = [(Response::close(), false), (refusal(RequestErrorKind::NoDatacenter), true)];
    for (response, is_repeated) in cases {
        let gate = gate_with(vec![response]);
        let mut submission = submission_to(&[&gate], HOUR);
        submission.attempt().await.unwrap();

        let error = ApiError::unreachable("gate", "connection refused");
        let pause = submission.pause_after(&error, Instant::now() + KEY_LIFETIME);

        assert_eq!(pause.is_some(), is_repeated);
    }
}
