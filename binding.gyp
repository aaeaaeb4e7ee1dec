{
  "variables": {
    # Every file on its own by default. scripts/install/compile.mjs passes a few unity units instead.
    "karst_sources%": "<!(find native -name '*.cc' | sort | xargs)",
    # A folder whose include/ and lib/ have RocksDB, zstd and libnghttp2. Empty: the system's.
    "karst_prefix%": ""
  },
  "targets": [
    {
      "target_name": "karst",
      "sources": ["<@(karst_sources)"],
      "include_dirs": ["<!@(node -p \"require('node-addon-api').include\")"],
      "defines": [
        "NAPI_VERSION=8",
        "NAPI_DISABLE_CPP_EXCEPTIONS",
        "NODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS"
      ],
      "cflags_cc!": ["-fno-exceptions", "-fno-rtti", "-std=gnu++17", "-std=gnu++20"],
      "cflags_cc": ["-std=c++23", "-O3", "-fexceptions", "-frtti", "-Wall", "-Wextra", "-Wno-unused-parameter"],
      "libraries": ["-lrocksdb", "-lnghttp2", "-lzstd", "-lpthread"],
      "conditions": [
        ["karst_prefix != ''", {
          "cflags": ["-isystem '<(karst_prefix)/include'"],
          # No RPATH, so that the addon can be moved. The prefix's Node has one, which also applies to its addons.
          # conda-forge's GCC would add its own folder as one, so link.specs restores the built-in rules that it keeps in builtin.specs.
          "ldflags": ["-L'<(karst_prefix)/lib'", "-specs=../native/link.specs"]
        }]
      ]
    }
  ]
}
