//! Replaces the generated part of a Markdown page, between two markers. The text around them is kept.

const END: &str = "<!-- end of figures -->";

/// Puts `figures` into the file `page`, between the line `begin` and the next end of figures.
pub fn write_between(page: &std::path::Path, begin: &str, figures: &str) -> Result<(), String> {
    let text = std::fs::read_to_string(page)
        .map_err(|error| error.to_string())
        .and_then(|text| between(&text, begin, figures));
    text.and_then(|text| std::fs::write(page, text).map_err(|error| error.to_string()))
        .map_err(|why| format!("{}: {why}", page.display()))
}

pub(super) fn between(text: &str, begin: &str, figures: &str) -> Result<String, String> {
    let parts = text.split_once(begin).and_then(|(before, rest)| {
        // A missing end marker must not swallow the text up to the end of the next section.
        let (_, after) = rest.split_once(END).filter(|(old, _)| !old.contains("<!-- figures:"))?;
        Some((before, after))
    });
    let (before, after) = parts.ok_or_else(|| format!("it has no lines {:?} and {END:?}", begin.trim_end()))?;
    Ok(format!("{before}{begin}{figures}{END}{after}"))
}
