"""Why a packet would pass or be dropped, worked out from the views that hosts build from."""
