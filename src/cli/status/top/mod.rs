//! `jetsink top` on a terminal: the loop that handles keys, signals and the daemon's responses.
//!
//! Keys and requests block, so each has a thread. A daemon that hangs cannot delay `q`.

mod screen;
mod view;

use std::mem::ManuallyDrop;
use std::process::ExitCode;
use std::time::Duration;
use std::{io, thread};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyModifiers};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use self::view::View;
use super::client::{Client, ClientError, Report};
use crate::{Done, block_on, fail};

/// The time between two requests.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What the threads report.
enum Input {
    Terminal(io::Result<Event>),
    Daemon(Result<Report, ClientError>),
}

/// Shows the view until the user quits.
pub(super) fn run(client: Client) -> Done {
    block_on(show(client))?
        .map(|()| ExitCode::SUCCESS)
        .map_err(|error| fail(1, &format!("cannot use the terminal: {error}")))
}

async fn show(client: Client) -> io::Result<()> {
    // The handlers come first, so that no signal finds the terminal changed and unguarded.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // This also installs a panic hook that restores the terminal.
    let mut terminal = ratatui::try_init()?;
    let shown = tokio::select! {
        shown = event_loop(&mut terminal, client) => shown,
        _signal = terminate.recv() => Ok(()),
        _signal = interrupt.recv() => Ok(()),
    };
    let cursor = terminal.show_cursor();
    if cursor.is_err() {
        // The terminal is gone. Its `Drop` would report that on the terminal, and panic.
        let _never_dropped = ManuallyDrop::new(terminal);
    }
    ratatui::try_restore().and(shown).and(cursor)
}

async fn event_loop(terminal: &mut DefaultTerminal, client: Client) -> io::Result<()> {
    let mut view = View::new(client.address());
    let mut inputs = start_threads(client)?;
    loop {
        terminal.draw(|frame| screen::draw(frame, &view))?;
        match inputs.recv().await {
            Some(Input::Daemon(response)) => view.update(response),
            // Any other event, such as a new size, only needs the next drawing.
            Some(Input::Terminal(event)) => match event?.as_key_press_event() {
                Some(key) if is_quit(key) => return Ok(()),
                Some(key) => view.select(step(key.code)),
                None => {}
            },
            None => return Ok(()),
        }
    }
}

/// The threads end with the process, or at their next input after the receiver is gone.
fn start_threads(client: Client) -> io::Result<mpsc::Receiver<Input>> {
    let (keys, inputs) = mpsc::channel(1);
    let responses = keys.clone();
    thread::Builder::new()
        .spawn(move || while keys.blocking_send(Input::Terminal(event::read())).is_ok() {})?;
    thread::Builder::new().spawn(move || {
        while responses
            .blocking_send(Input::Daemon(client.report()))
            .is_ok()
        {
            thread::sleep(POLL_INTERVAL);
        }
    })?;
    Ok(inputs)
}

fn is_quit(key: KeyEvent) -> bool {
    let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
    matches!(key.code, KeyCode::Char('q' | 'Q') | KeyCode::Esc)
        || (is_control && key.code == KeyCode::Char('c'))
}

/// By how many rows a key moves the selection.
fn step(key: KeyCode) -> isize {
    let steps = [
        (KeyCode::Up, -1),
        (KeyCode::Char('k'), -1),
        (KeyCode::Down, 1),
        (KeyCode::Char('j'), 1),
        (KeyCode::PageUp, -10),
        (KeyCode::PageDown, 10),
        (KeyCode::Home, isize::MIN),
        (KeyCode::End, isize::MAX),
    ];
    let found = steps.into_iter().find(|(code, _)| *code == key);
    found.map_or(0, |(_, step)| step)
}
