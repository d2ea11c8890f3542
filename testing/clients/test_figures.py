"""The benchmark scripts share a page, so each must change only its own table."""
import figures
import pytest
import servers

ROWS = [("Scrape time", "7 ms")]
TABLE = "| Metric | Result |\n|---|--:|\n| Scrape time | 7 ms |\n\nMeasured on a test machine.\n"


@pytest.mark.parametrize("section", ["console", "migration"])
def test_only_the_scripts_own_table_changes(tmp_path, section):
    page, text = tmp_path / "RESULTS.md", (servers.ROOT / "bench" / "RESULTS.md").read_text()
    page.write_text(text)
    figures.write_section(page, section, ROWS, "a test machine")
    old = text.split(f"<!-- figures: {section} -->\n")[1].split(figures.END)[0]
    assert page.read_text() == text.replace(old, TABLE)


def test_a_new_page_gets_the_section_once(tmp_path):
    page = tmp_path / "new.md"
    for _ in range(2):
        figures.write_section(page, "console", ROWS, "a test machine")
    assert page.read_text().count(TABLE) == 1


@pytest.mark.parametrize("rest", ["", f"<!-- figures: other -->\n{figures.END}\n"], ids=["last", "before_another"])
def test_a_missing_end_marker_is_an_error(tmp_path, rest):
    page, text = tmp_path / "page.md", "<!-- figures: console -->\nProse.\n" + rest
    page.write_text(text)
    with pytest.raises(ValueError, match="has no line"):
        figures.write_section(page, "console", ROWS, "a test machine")
    assert page.read_text() == text


def test_verdicts_are_printed_and_stay_off_the_page():
    rows = [figures.verdict("its size", "20 MB", "21.0 MB", False), *ROWS]
    assert figures.verdicts(rows) == "| its size | 20 MB | 21.0 MB | **missed** |"
    assert figures.table_rows(rows) == "| Scrape time | 7 ms |"
