"""The health issues that the API, the metrics and `nova0 doctor` report alike."""
