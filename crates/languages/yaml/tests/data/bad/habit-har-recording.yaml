{"log":{"version":"1.2","entries":[]}}
