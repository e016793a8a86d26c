# A language model: prompts of 500 tokens, and replies of up to 100.
workflows:
  chat:
    load: { vus: 50, duration: 1m }
    steps:
      - name: ask
        timeout: 2m
        llm:
          url: http://127.0.0.1:8080/v1/chat/completions
          model: my-model
          prompt_tokens: 500
          max_tokens: 100
          # ignore_eos: true asks vLLM or llama.cpp for exactly that many.
          goodput: { first_token: 500ms, per_token: 50ms }
        check: [ 'json("$.text") != ""' ]
      - pause: 100ms
thresholds: [ llm_first_token.p95 < 500ms, llm_good > 95%, failed < 1% ]
