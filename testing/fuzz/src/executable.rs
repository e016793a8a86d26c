//! The header of the file that `--binary` names.

use hyperscale_provision::System;

use crate::Target;

pub(crate) const HEADER: Target = Target {
    name: "executable",
    run: |input| System::of_executable(input).is_some(),
    seeds: || {
        vec![
            b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0".to_vec(),
            b"\xcf\xfa\xed\xfe\x0c\0\0\x01".to_vec(),
        ]
    },
};
