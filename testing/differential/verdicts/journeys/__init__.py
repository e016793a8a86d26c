"""Cases in which VUs log in, fetch tokens, retry, chat, poll, and think, in all three languages.

`generator` makes a `case`, which consists of a journey (the test) and a behavior (the target). `languages` writes the
journey as a file, and `target` plays the behavior and writes a `log`. `oracle` computes the expected verdict from the
journey and the log, with the help of `waits`, and never sees the behavior. `rules` compares that with the result.
"""
