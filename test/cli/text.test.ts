/** The pure parts of the CLI's input and output. */
import { execFileSync } from 'node:child_process'
import t from 'tap'
import { keyArgument, showKey } from '../../src/cli/bytes-text.js'
import { placementChanges } from '../../src/cli/ctl/placement-input.js'
import { statementsOfArgument, statementsOfLine, type Statement } from '../../src/cli/kv/txn-syntax.js'
import { tableLines } from '../../src/cli/output.js'
import { commentExamples, withConnectionFlags } from '../../src/cli/pasting.js'
import { shellWord } from '../../src/common/shell.js'
import type { BundleJson } from '../../src/pd/core/rules/placement-json.js'
import { fc } from '../fast-check.js'

const texts = (statements: readonly Statement[]): string[][] => statements.map(words => words.map(word => word.text))

t.test('lines of a transaction script', async t => {
  const cases: Record<string, string[][]> = {
    'put a "C:\\data\\new"': [['put', 'a', 'C:\\data\\new']],
    'put a "\\\\ \\""': [['put', 'a', '\\ "']],
    'put a 90;': [['put', 'a', '90']],
    'put a "90" ;  ': [['put', 'a', '90']],
    'put a "90;"': [['put', 'a', '90;']],
    'put a x;y': [['put', 'a', 'x;y']],
    'put a; b': [['put', 'a;', 'b']],
    'put a #fff': [['put', 'a', '#fff']],
    'put a ""': [['put', 'a', '']],
    ' # 3.5" disks; put a 1': [],
    'put a 1; # 3.5"': [['put', 'a', '1']],
    'BEGIN; put a 1; commit;': [['BEGIN'], ['put', 'a', '1'], ['commit']],
  }
  for (const [line, expected] of Object.entries(cases)) t.strictSame(texts(statementsOfLine(line)), expected, line)
  t.strictSame(texts(statementsOfArgument('put a "x;y";get a\n# 3.5" disks\nget b')), [
    ['put', 'a', 'x;y'],
    ['get', 'a'],
    ['get', 'b'],
  ])
  t.throws(() => statementsOfLine('put a "C:\\dir\\"'), /not closed.*for a backslash/)
})

t.test('a key that is printed reads back as the same key, and has no control character', async t => {
  const tricky = fc
    .constantFrom("x'00'", "X''", ' a', '\ufeffa', 'a\nb', '\u009b', '\u202e', 'Zürich')
    .map(text => Buffer.from(text))
  await fc.assert(
    fc.property(
      fc.oneof(fc.uint8Array({ maxLength: 4 }), tricky),
      key => Buffer.from(keyArgument(showKey(key), false)).equals(key) && !/\p{C}/u.test(showKey(key)),
    ),
    { numRuns: 500 },
  )
  t.strictSame(
    ['Zürich', 'a\x1b'].map(text => showKey(Buffer.from(text))),
    ['Zürich', "x'611b'"],
  )
})

t.test('tables align wide characters, and 10,000 rows take little CPU time', async t => {
  t.strictSame(
    tableLines(
      ['key', 'n'],
      [
        ['東京', 1],
        ['a', undefined],
      ],
    ),
    ['key   n', '東京  1', 'a'],
  )
  const before = process.cpuUsage()
  t.equal(
    tableLines(
      ['id', 'key'],
      Array.from({ length: 10_000 }, (_, at) => [at, `key-${at}`]),
    ).length,
    10_001,
  )
  t.ok(process.cpuUsage(before).user < 1_000_000)
})

t.test('printed commands survive a shell, and reach the same cluster', async t => {
  const words = ['a b', "it's", '$HOME', '*', '', '[::1]:2379', '~']
  t.strictSame(
    execFileSync('sh', ['-c', `printf '%s\\n' ${words.map(shellWord).join(' ')}`])
      .toString()
      .split('\n'),
    [...words, ''],
  )
  const args = ['ctl', 'status', '--pd=db:1', '--cluster-secret-file', 'my secret']
  t.equal(
    withConnectionFlags('run: karst ctl gc drop -- -a', args),
    "run: karst ctl gc drop --pd db:1 --cluster-secret-file 'my secret' -- -a",
  )
  t.equal(
    withConnectionFlags('`karst ctl region` lists them', args.slice(0, 3)),
    '`karst ctl region --pd db:1` lists them',
  )
  t.equal(
    commentExamples('  karst kv get a    read it\n  karst kv get b\n'),
    '  karst kv get a    # read it\n  karst kv get b\n',
  )
})

t.test("PD's forms of placement changes", async t => {
  const current = [{ group_id: 'g', rules: [{ id: 'a1' }, { id: 'a2' }, { id: 'b' }] }] as unknown as BundleJson[]
  const deletion = (id: string): object => ({ action: 'del', group_id: 'g', id })
  t.strictSame(placementChanges({ groups: current }, current), current)
  t.strictSame(
    placementChanges(
      [
        { group_id: 'g', id: 'b' },
        { group_id: 'g', id: 'a1', role: 'voter', count: 0 },
      ],
      current,
    ),
    [deletion('b'), deletion('a1')],
  )
  t.strictSame(placementChanges({ ...deletion('a'), delete_by_id_prefix: true }, current), [
    deletion('a1'),
    deletion('a2'),
  ])
  t.strictSame(placementChanges({ id: 'g', index: 2, override: true }, current), [
    { action: 'group', group_id: 'g', group_index: 2, group_override: true },
  ])
  const incomplete = { group_id: 'g', id: 'b', role: 'voter' }
  t.strictSame(placementChanges(incomplete, current), [incomplete], 'a forgotten count deletes nothing')
})
