import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { conditionKinds, conditionTable } from '../../src/meta/conditions.js'
import { markdownTable } from './markdown.js'

const path = new URL('../../../docs/reference/conditions.md', import.meta.url)
const read = (name: string): string => readFileSync(new URL(`../../../${name}`, import.meta.url), 'utf8')

const table = markdownTable(
  ['Condition', 'What you see', 'What karst does by itself', 'What to do'],
  conditionKinds.flatMap(kind => {
    const { text, alert, log, remedy, advice = '' } = conditionTable[kind]
    const names = [alert, log?.[0]].flatMap(name => (name === undefined ? [] : `\`${name}\``))
    const todo = advice.replaceAll('{id}', 'ID').replaceAll('{flag}', '--store ID')
    return remedy === undefined ? [] : [[`\`${kind}\``, [`“… ${text}”`, ...names].join(', '), remedy, todo]]
  }),
)
const part = /(?<=symptoms-page --rewrite -->\n)[^]*?(?=<!-- end -->)/
if (process.argv.includes('--rewrite'))
  writeFileSync(
    path,
    readFileSync(path, 'utf8').replace(part, () => `${table}\n`),
  )

t.test('docs/reference/conditions.md lists the conditions as their table defines them', async t => {
  const written = part.exec(readFileSync(path, 'utf8'))?.[0]
  t.ok(written === `${table}\n`, 'npm test -- docs/symptoms-page --rewrite brings it up to date')
})

t.test('the alert of each condition exists, and its events are documented', async t => {
  const [alerts, events] = [read('ops/alerts.yml'), read('docs/reference/events.md')]
  for (const { alert, event, endEvent } of Object.values(conditionTable)) {
    if (alert !== undefined) t.ok(alerts.includes(`- alert: ${alert}\n`), alert)
    for (const kind of [event?.[1], endEvent?.[0]]) if (kind !== undefined) t.ok(events.includes(`\`${kind}\``), kind)
  }
})
