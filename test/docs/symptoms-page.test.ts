import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { conditionKinds, conditionTable } from '../../src/meta/conditions.js'
import { problemKinds, problemRowOf, type Impact } from '../../src/meta/problems.js'
import { markdownTable } from './markdown.js'

const path = new URL('../../../docs/reference/conditions.md', import.meta.url)
const read = (name: string): string => readFileSync(new URL(`../../../${name}`, import.meta.url), 'utf8')

const conditions = markdownTable(
  ['Condition', 'What you see', 'What karst does by itself', 'What to do'],
  conditionKinds.flatMap(kind => {
    const { text, problem, log, remedy, advice = '' } = conditionTable[kind]
    const alert = problem && problemRowOf(problem).alert
    const names = [alert, log?.[0]].flatMap(name => (name === undefined ? [] : `\`${name}\``))
    const todo = advice.replaceAll('{id}', 'ID').replaceAll('{flag}', '--store ID')
    return remedy === undefined ? [] : [[`\`${kind}\``, [`“… ${text}”`, ...names].join(', '), remedy, todo]]
  }),
)

const heldUp: Record<Impact, string> = {
  lasting: 'nothing',
  repaired: 'nothing',
  absent: 'what a quorum needs',
  dead: 'what a quorum needs',
  fault: 'nodes without it',
  leaderless: 'nodes, unless a store is down',
  divergent: 'nodes',
  unrestartable: 'that process',
  blocking: 'everything',
}
const problems = markdownTable(
  ['Kind', 'Meaning', 'Alert', 'Holds up the restart of'],
  problemKinds.map(kind => {
    const { meaning, alert, impact, isProbed } = problemRowOf(kind)
    return [`\`${kind}\`${isProbed ? ' (probed)' : ''}`, meaning, alert ? `\`${alert}\`` : 'none', heldUp[impact]]
  }),
)

const tables = [`${conditions}\n`, `${problems}\n`]
const parts = /(?<=symptoms-page --rewrite -->\n)[^]*?(?=<!-- end -->)/g
if (process.argv.includes('--rewrite')) {
  const left = [...tables]
  writeFileSync(
    path,
    readFileSync(path, 'utf8').replace(parts, () => left.shift()!),
  )
}

t.test('docs/reference/conditions.md lists the conditions and problems as their tables define them', async t => {
  const written = readFileSync(path, 'utf8').match(parts)
  t.ok(written?.join() === tables.join(), 'npm test -- docs/symptoms-page --rewrite brings it up to date')
})

t.test('each problem that PD knows of has an alert', async t => {
  const alerts = read('ops/alerts.yml')
  for (const kind of problemKinds) {
    const { alert, isProbed } = problemRowOf(kind)
    t.ok(alert === undefined ? isProbed : alerts.includes(`- alert: ${alert}\n`), kind)
  }
})

t.test('the events of each condition are documented', async t => {
  const events = read('docs/reference/events.md')
  for (const { event, endEvent } of Object.values(conditionTable)) {
    for (const kind of [event?.[1], endEvent?.[0]]) if (kind !== undefined) t.ok(events.includes(`\`${kind}\``), kind)
  }
})
