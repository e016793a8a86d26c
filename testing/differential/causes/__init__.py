"""Plants bottlenecks in real applications, and checks that the first finding names each."""
