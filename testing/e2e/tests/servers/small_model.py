"""`small_model.py FILE` downloads SmolLM2-135M-Instruct (Apache 2.0, by Hugging Face) and writes it for llama.cpp.

Its own chat template has no tools, so the file gets one that has.
"""

import json
import os
import sys
import urllib.request

import gguf
import numpy as np

SOURCE = "https://huggingface.co/HuggingFaceTB/SmolLM2-135M-Instruct/resolve/main/"
TEMPLATE = """
{%- if tools %}<|im_start|>system
You can call these tools: {{ tools | tojson }}<|im_end|>
{% endif %}
{%- for message in messages %}<|im_start|>{{ message.role }}
{{ message.content or '' }}
{%- for call in message.tool_calls or [] %}<tool_call>
{"name": "{{ call.function.name }}", "arguments": {{ call.function.arguments | tojson }}}
</tool_call>
{%- endfor %}<|im_end|>
{% endfor %}
{%- if add_generation_prompt %}<|im_start|>assistant
{% endif %}"""


def download(name):
    with urllib.request.urlopen(SOURCE + name, timeout=300) as response:
        return response.read()


config, words = (json.loads(download(name)) for name in ("config.json", "tokenizer.json"))
heads = {"attn_q": config["num_attention_heads"], "attn_k": config["num_key_value_heads"]}
tokens = sorted(words["model"]["vocab"], key=words["model"]["vocab"].get)
special = {token["content"] for token in words["added_tokens"]}
model = gguf.GGUFWriter(sys.argv[1] + ".part", "llama")
model.add_context_length(config["max_position_embeddings"])
model.add_embedding_length(config["hidden_size"])
model.add_feed_forward_length(config["intermediate_size"])
model.add_block_count(config["num_hidden_layers"])
model.add_head_count(heads["attn_q"])
model.add_head_count_kv(heads["attn_k"])
model.add_layer_norm_rms_eps(config["rms_norm_eps"])
model.add_rope_freq_base(config["rope_theta"])
model.add_tokenizer_model("gpt2")
model.add_tokenizer_pre("smollm")
model.add_token_list(tokens)
model.add_token_types([3 if token in special else 1 for token in tokens])
model.add_token_merges(words["model"]["merges"])
model.add_bos_token_id(config["bos_token_id"])
model.add_eos_token_id(config["eos_token_id"])
model.add_add_bos_token(False)
model.add_chat_template(TEMPLATE)

stored = download("model.safetensors")
start = 8 + int.from_bytes(stored[:8], "little")
names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
for source, tensor in json.loads(stored[8:start]).items():
    if source == "__metadata__":
        continue
    begin, end = tensor["data_offsets"]
    # bfloat16 is the upper half of a float32.
    halves = np.frombuffer(stored, "<u2", (end - begin) // 2, start + begin)
    values = (halves.astype(np.uint32) << 16).view(np.float32).reshape(tensor["shape"])
    name = names.get_name(source, try_suffixes=[".weight"])
    if count := heads.get(name.split(".")[-2]):
        # llama.cpp rotates neighboring dimensions of a head, and Transformers its two halves.
        values = values.reshape(count, 2, -1, values.shape[1]).swapaxes(1, 2).reshape(values.shape)
    if values.ndim == 1:
        model.add_tensor(name, values)
    else:
        kind = gguf.GGMLQuantizationType.Q8_0
        model.add_tensor(name, gguf.quants.quantize(values, kind), raw_dtype=kind)
model.write_header_to_file()
model.write_kv_data_to_file()
model.write_tensors_to_file()
model.close()
os.rename(sys.argv[1] + ".part", sys.argv[1])
