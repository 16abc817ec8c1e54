"""Adds CHANGELOG.md, which is outside the manual's directory, to the site. MkDocs calls these hooks."""

from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files


def on_files(files: Files, config: MkDocsConfig) -> Files:
    text = Path(config.config_file_path).with_name("CHANGELOG.md").read_text()
    files.append(File.generated(config, "CHANGELOG.md", content=text.replace("](docs/", "](")))
    return files


def on_page_markdown(markdown: str, **_: object) -> str:
    return markdown.replace("../CHANGELOG.md", "CHANGELOG.md")
