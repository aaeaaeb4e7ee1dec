{
  "variables": {
    # Every file on its own by default. scripts/install/compile.mjs passes a few unity units instead.
    "karst_sources%": "<!(find native -name '*.cc' | sort | xargs)"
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
      "cflags_cc": ["-std=c++17", "-O3", "-fexceptions", "-frtti", "-Wall", "-Wextra", "-Wno-unused-parameter"],
      "libraries": ["-lrocksdb", "-lnghttp2", "-lzstd", "-lpthread"]
    }
  ]
}
