use std::marker::PhantomData;
use std::sync::mpsc;

use jetsink_sinks_kit::conformance::message;
use serde::de::IgnoredAny;

use super::opener::Function;
use super::*;

/// What the sink of a test does with the first message of a write.
struct Scripted<F>(F);

impl<F: AsyncFnMut(u64) + 'static> CustomSink for Scripted<F> {
    async fn write(&mut self, messages: &[Message]) -> Result<(), SinkError> {
        self.0(messages[0].stream_sequence).await;
        Ok(())
    }
}

fn driver(script: impl AsyncFnMut(u64) + Clone + Send + Sync + 'static) -> Driver {
    let open = async move |_: IgnoredAny| Ok(Scripted(script.clone()));
    Driver::new(
        Box::leak(Box::new(Function(open, PhantomData))),
        Value::Null,
    )
}

async fn write(driver: &Driver, sequence: u64) -> Result<(), Fault> {
    let messages = vec![Message::new(Record::new(message(sequence)))];
    driver.send(messages).await.1
}

#[tokio::test]
async fn a_panic_fails_only_its_write() {
    let driver = driver(async |sequence| assert_ne!(sequence, 1));
    assert!(write(&driver, 1).await.unwrap_err().is_unclear());
    assert_eq!(write(&driver, 2).await, Ok(()));
}

#[tokio::test]
async fn the_blocking_work_of_a_dropped_write_ends_before_the_next_write() {
    let (release, released) = mpsc::channel::<()>();
    let released = Arc::new(parking_lot::Mutex::new(released));
    let (event, mut events) = tokio::sync::mpsc::channel(8);
    let driver = driver(async move |sequence| {
        let (released, event) = (Arc::clone(&released), event.clone());
        let work = move || {
            event.blocking_send(("began", sequence)).unwrap();
            if sequence == 1 {
                released.lock().recv().unwrap();
            }
            event.blocking_send(("ended", sequence)).unwrap();
        };
        tokio::task::spawn_blocking(work).await.unwrap();
    });
    tokio::select! {
        _ = write(&driver, 1) => panic!("the write is blocked"),
        began = events.recv() => assert_eq!(began, Some(("began", 1))),
    }
    assert!(
        timeout(Duration::from_millis(200), write(&driver, 2))
            .await
            .is_err()
    );
    release.send(()).unwrap();
    assert_eq!(write(&driver, 2).await, Ok(()));
    for expected in [("ended", 1), ("began", 2), ("ended", 2)] {
        assert_eq!(events.recv().await, Some(expected));
    }
}
