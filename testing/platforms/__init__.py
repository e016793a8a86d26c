"""Uses a build of Hyperscale as a user would, on any system, and compares its counts with the target's."""
