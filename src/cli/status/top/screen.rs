//! Draws `jetsink top`: a row for each pipeline, and below them the details of the selected one.

use std::time::Duration;

use jetsink_admin::{Status, Tone, human};
use jetsink_base::text::on_one_line;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{
    Block, Borders, Cell, Paragraph, RenderDirection, Row, Sparkline, Table, TableState, Wrap,
};

use super::view::View;
use crate::status::text::{self, NUMBER_COLUMNS};

/// The details have charts beside them from this width on.
const MIN_WIDTH_FOR_CHARTS: u16 = 110;
/// A longer name is cut, so that the figures stay visible.
const MAX_COLUMN_WIDTH: u16 = 28;
/// The space before each column. That of the first has the mark of the selection.
const GAP: u16 = 2;
const STATE_COLUMN: usize = 1;

pub(super) fn draw(frame: &mut Frame<'_>, view: &View) {
    let pipelines = view.pipelines();
    let rows = u16::try_from(pipelines.len()).unwrap_or(u16::MAX);
    let max_rows = frame.area().height / 3;
    let heading_and_gap = 2;
    let table_height = rows.min(max_rows).saturating_add(heading_and_gap);
    let [title, table, details, keys] = Layout::vertical([
        Constraint::Length(2),
        Constraint::Length(table_height),
        Constraint::Fill(1),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    frame.render_widget(title_line(view, &pipelines), title);
    draw_table(frame, table, view, &pipelines);
    if let Some((error, _)) = &view.failure {
        let text = Paragraph::new(on_one_line(&error.to_string())).wrap(Wrap { trim: true });
        frame.render_widget(text.block(section("Retrying every second")), details);
    } else if let Some((name, status)) = pipelines.get(view.selected()) {
        draw_details(frame, details, name, status);
    }
    frame.render_widget(Line::from("↑↓ select   q quit").dim(), keys);
}

fn title_line(view: &View, pipelines: &[(&str, &Status)]) -> Line<'static> {
    let worst = pipelines.iter().map(|(_, status)| status.tone()).max();
    let state = match (&view.failure, worst) {
        (Some((_, since)), _) => {
            let text = format!("no response for {}", human::duration(since.elapsed()));
            Span::styled(text, style(Tone::Bad))
        }
        (None, Some(worst)) => {
            let ready = pipelines.iter().filter(|(_, status)| status.ready).count();
            Span::styled(
                format!("{ready} of {} ready", pipelines.len()),
                style(worst),
            )
        }
        (None, None) => Span::raw("connecting"),
    };
    let address = Span::raw(format!("  {}  ", view.address));
    Line::from(vec!["jetsink top".bold(), address, state])
}

fn draw_table(frame: &mut Frame<'_>, area: Rect, view: &View, pipelines: &[(&str, &Status)]) {
    let is_stale = view.failure.is_some();
    let cells = text::rows(pipelines);
    let [name, state, stored, waiting, rejected, letters, _] =
        text::widths(&cells, pipelines).map(|width| {
            u16::try_from(width)
                .unwrap_or(u16::MAX)
                .min(MAX_COLUMN_WIDTH)
        });
    // The lower limits keep the columns from moving with each change of a figure.
    let widths = fitting(
        [
            name,
            state.max(9),
            stored.max(8),
            waiting,
            rejected,
            letters,
        ],
        area.width,
    );
    let rows = cells
        .into_iter()
        .zip(pipelines)
        .map(|(mut cells, (_, status))| {
            if is_stale {
                let [_, state, figures @ .., _] = &mut cells;
                *state = "unknown".to_owned();
                figures.fill("–".to_owned());
                table_row(cells, Style::new()).dim()
            } else {
                table_row(cells, style(status.tone()))
            }
        });
    let table = Table::new(rows, widths)
        .header(table_row(text::headings(pipelines), Style::new()).dim())
        .column_spacing(GAP)
        .highlight_symbol("> ")
        .row_highlight_style(Style::new().bold());
    let mut selection = TableState::new().with_selected(view.selected());
    frame.render_stateful_widget(table, area, &mut selection);
}

/// The columns that fit whole, since a cut number would mislead. The last one takes what is left.
fn fitting(widths: [u16; 6], available: u16) -> Vec<Constraint> {
    let mut columns = Vec::new();
    let mut used = 0;
    for width in widths {
        used += GAP + width;
        if used > available {
            return columns;
        }
        columns.push(Constraint::Length(width));
    }
    if used + GAP < available {
        columns.push(Constraint::Fill(1));
    }
    columns
}

fn table_row(cells: [String; 7], state: Style) -> Row<'static> {
    Row::new(cells.into_iter().enumerate().map(|(column, text)| {
        let line = Line::from(text);
        Cell::from(match column {
            STATE_COLUMN => line.style(state),
            _ if NUMBER_COLUMNS.contains(&column) => line.right_aligned(),
            _ => line,
        })
    }))
}

fn draw_details(frame: &mut Frame<'_>, area: Rect, name: &str, status: &Status) {
    let chart_width = if area.width >= MIN_WIDTH_FOR_CHARTS {
        area.width / 3
    } else {
        0
    };
    let [left, charts] = Layout::horizontal([Constraint::Fill(1), Constraint::Length(chart_width)])
        .spacing(if chart_width > 0 { 2 } else { 0 })
        .areas(area);
    let text = Paragraph::new(detail_lines(status)).wrap(Wrap { trim: false });
    frame.render_widget(text.block(section(&on_one_line(name))), left);
    if chart_width > 0 {
        draw_charts(frame, charts, status);
    }
}

/// The most important lines come first, since a small screen cuts off the rest.
fn detail_lines(status: &Status) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let problems = status.problems();
    if problems.is_empty() {
        let state = format!("Ready for {}", status.age(&status.since));
        let headline = Span::raw(format!(". {}.", status.headline()));
        lines.push(Line::from(vec![
            Span::styled(state, style(Tone::Good)),
            headline,
        ]));
    }
    for (tone, problem) in problems {
        let since = format!(" ({}, for {})", problem.reason, status.age(&problem.since));
        lines.push(Line::from(vec![
            Span::styled(on_one_line(problem.title()), style(tone).bold()),
            Span::raw(on_one_line(&since)),
        ]));
        if !problem.detail.is_empty() {
            lines.push(Line::from(on_one_line(&problem.detail)));
        }
        lines.push(Line::from(format!("-> {}", on_one_line(&problem.remedy))));
    }
    lines.push(Line::default());
    let facts = text::facts(status);
    lines.extend(facts.iter().map(|(label, fact)| labelled(label, fact)));
    lines.push(Line::default());
    let changes = status.changes.iter();
    lines.extend(changes.map(|change| labelled(&status.ago(&change.at), &change.what)));
    lines
}

fn labelled(label: &str, text: &str) -> Line<'static> {
    Line::from(vec![
        format!("{label:<13} ").dim(),
        Span::raw(on_one_line(text)),
    ])
}

fn draw_charts(frame: &mut Frame<'_>, area: Rect, status: &Status) {
    let history = &status.history;
    let every = history.every_seconds.max(1);
    let span = human::duration(Duration::from_secs(u64::from(area.width) * every));
    let mut draw = |area: Rect, name: &str, values: &[u64], in_words: &dyn Fn(u64) -> String| {
        let shown = values.iter().rev().take(area.width.into());
        let newest_first: Vec<_> = shown.copied().collect();
        let peak = in_words(newest_first.iter().copied().max().unwrap_or(0));
        let chart = Sparkline::default()
            .block(section(&format!("{name}, {span}, up to {peak}")))
            .direction(RenderDirection::RightToLeft)
            .style(Style::new().fg(Color::Cyan))
            .data(newest_first);
        frame.render_widget(chart, area);
    };
    let as_rate = |value: u64| human::rate(value as f64 / every as f64);
    let [stored, waiting, rejected] = Layout::vertical([Constraint::Max(8); 3]).areas(area);
    if status.watches {
        draw(stored, "Failed", &history.rejected, &as_rate);
        return draw(waiting, "Waiting", &history.waiting, &human::count);
    }
    draw(stored, "Stored", &history.stored, &as_rate);
    draw(waiting, "Waiting", &history.waiting, &human::count);
    draw(rejected, "Rejected", &history.rejected, &as_rate);
}

fn section(title: &str) -> Block<'static> {
    Block::new()
        .borders(Borders::TOP)
        .border_style(Style::new().fg(Color::DarkGray))
        .title(format!("{title} ").fg(Color::Reset).bold())
}

const fn style(tone: Tone) -> Style {
    Style::new().fg(match tone {
        Tone::Good => Color::Green,
        Tone::Warn => Color::Yellow,
        Tone::Bad => Color::Red,
    })
}
