import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { limits } from '../../src/common/flow/limits.js'
import { floor, floorRelease } from '../../src/wire/features.js'
import { errorKindNumbers } from '../../src/wire/generated/layouts.js'
import { FrameKind } from '../../src/wire/messages.js'
import { requestRows } from '../../src/wire/requests.js'
import { examples } from './examples.js'
import { read, root } from './markdown.js'
import { pagePath, renewed, sections } from './sections.js'

const page = readFileSync(pagePath, 'utf8')
const examplesPath = 'schemas/examples.txt'
if (process.argv.includes('--rewrite')) {
  writeFileSync(pagePath, renewed(page))
  writeFileSync(root + examplesPath, examples())
}

t.test(`${examplesPath} has the frames that the encoders write`, async t => {
  t.ok(read(examplesPath) === examples(), 'npm test -- docs/protocol-page --rewrite brings it up to date')
})

t.test('the generated parts of docs/reference/wire-protocol.md are what the code says', async t => {
  const now = readFileSync(pagePath, 'utf8')
  t.ok(now === renewed(now), 'npm test -- docs/protocol-page --rewrite brings it up to date')
  for (const name of Object.keys(sections))
    t.ok(now.includes(`<!-- generated: ${name} -->`), `the page has the part ${name}`)
})

t.test('nothing is missing', async t => {
  const now = readFileSync(pagePath, 'utf8')
  for (const [kind, number] of Object.entries(errorKindNumbers)) {
    const row = number === 64 ? `**${kind}** (64:` : `| ${number} | \`${kind}\` |`
    t.ok(now.includes(row), `error ${kind}`)
  }
  for (const name of Object.keys(FrameKind)) t.ok(now.includes(name), `kind ${name}`)
  for (const { name, kind } of requestRows) t.ok(now.includes(`| ${kind} | \`${name}\` |`), `kind ${name}`)
  t.ok(now.includes(`release ${floorRelease}, whose mask is \`0x${floor.toString(16)}\``), 'the floor')
  t.notMatch(now, /\bundefined\b/)
  for (const name of Object.keys(limits)) t.ok(now.includes(`\`${name}\``), `limit ${name}`)
})
