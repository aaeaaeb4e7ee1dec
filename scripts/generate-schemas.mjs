#!/usr/bin/env node
// schemas/*.fbs -> src/wire/generated/: layouts.ts, which the verifier checks, codec.ts, the readers and writers of karst's types,
// and messages.ts, the kind and the plain types of each rpc.
// `--check` writes nothing and fails when what is committed is not what comes out.
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { emitCodec, emitLayouts, emitMessages } from './schemas/emit.mjs'
import { parseSchemas } from './schemas/parse.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const target = join(root, 'src/wire/generated')

function fail(text) {
  console.error(`schemas: ${text}`)
  process.exit(1)
}

const schema = parseSchemas(join(root, 'schemas'))
const files = new Map([['layouts.ts', emitLayouts(schema)], ['codec.ts', emitCodec(schema)], ['messages.ts', emitMessages(schema)]])

if (process.argv.includes('--check')) {
  const committed = new Set(readdirSync(target))
  const wrong = [...files].filter(([name, text]) => !committed.has(name) || readFileSync(join(target, name), 'utf8') !== text)
    .map(([name]) => name)
  const extra = [...committed].filter(name => !files.has(name))
  if (wrong.length + extra.length > 0) {
    fail(`src/wire/generated is not what schemas/ gives: ${[...wrong, ...extra].join(', ')}. Run: node scripts/generate-schemas.mjs`)
  }
  console.log(`schemas: ${files.size} generated files are up to date`)
} else {
  rmSync(target, { recursive: true, force: true })
  mkdirSync(target, { recursive: true })
  for (const [name, text] of files) writeFileSync(join(target, name), text)
  console.log(`schemas: wrote ${files.size} files to src/wire/generated`)
}
