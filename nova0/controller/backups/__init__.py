"""Plans that back up the whole cloud. See DESIGN.md."""
