"""Writes `tiny.gguf`, a model with random weights that llama.cpp loads at once."""

import string

import gguf
import numpy as np

WIDTH = 64
special = ["<unk>", "<s>", "</s>"] + [f"<0x{byte:02X}>" for byte in range(256)]
tokens = special + list(string.ascii_lowercase)
model = gguf.GGUFWriter("tiny.gguf", "llama")
model.add_context_length(4096)
model.add_embedding_length(WIDTH)
model.add_feed_forward_length(WIDTH)
model.add_block_count(1)
model.add_head_count(2)
model.add_layer_norm_rms_eps(1e-5)
model.add_tokenizer_model("llama")
model.add_token_list(tokens)
model.add_token_scores([0.0] * len(tokens))
model.add_token_types([2, 3, 3] + [6] * 256 + [1] * 26)

random = np.random.default_rng(1)
layers = ["attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"]
rows = {f"blk.0.{name}": WIDTH for name in layers}
rows |= {"token_embd": len(tokens), "output": len(tokens)}
weights = {name: random.normal(0, 0.02, (count, WIDTH)) for name, count in rows.items()}
weights |= {name: np.ones(WIDTH) for name in ["output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"]}
# So it says only letters.
weights["token_embd"][:, 0] = 1
weights["output"][: len(special), 0] = -5
for name, values in weights.items():
    model.add_tensor(f"{name}.weight", values.astype(np.float32))
model.write_header_to_file()
model.write_kv_data_to_file()
model.write_tensors_to_file()
model.close()
