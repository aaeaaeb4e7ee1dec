import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { addonSources } from '#scripts/install/files.mjs'
import { privateNames, unityUnits } from '#scripts/install/unity-units.mjs'

const file = (path: string, ...lines: string[]): { path: string; text: string } => ({
  path,
  text: ['namespace {', ...lines, '}  // namespace'].join('\n'),
})

t.test('private names are those of anonymous namespaces and static declarations', async t => {
  const { text } = file(
    'a.cc',
    'constexpr int kOne = 1;',
    'const char* const kList[] = {"a"};',
    'class Scan final : public rocksdb::Iterator {',
    '  void Member();',
    '};',
    'std::function<void(int)> Make(int size) {',
    '}',
    'using Rows = std::vector<int>;',
    'enum class Kind : uint8_t { a };',
    'void Scan::Member() {}',
  )
  t.same(
    [...privateNames(`${text}\nvoid Shared() {}\nstatic void Local() {}`)],
    ['kOne', 'kList', 'Scan', 'Make', 'Rows', 'Kind', 'Local'],
  )
})

t.test('files with a private name in common never share a unit', async t => {
  t.same(
    unityUnits(
      ['a', 'b', 'c'].map(path => file(path, 'int Put(int);')),
      2,
    ),
    [['a'], ['b'], ['c']],
  )
})

// Each unit parses the RocksDB headers again. The count, unlike a duration, does not depend on the machine's load.
t.test(
  'the addon compiles as at most three units on two cores, of which the largest has under 60% of the code',
  async t => {
    const sources = addonSources()
      .filter(path => path.endsWith('.cc'))
      .map(path => ({ path, text: readFileSync(join(packageRoot, path), 'utf8') }))
    const units = unityUnits(sources, 2)
    const sizes = units.map(paths =>
      sources.filter(({ path }) => paths.includes(path)).reduce((sum, { text }) => sum + text.length, 0),
    )
    t.same(units.flat().sort(), sources.map(({ path }) => path).sort())
    t.ok(units.length <= 3, `${units.length} units; rename a private name that several C++ files use`)
    t.ok(Math.max(...sizes) < 0.6 * sizes.reduce((sum, size) => sum + size), `sizes ${sizes.join(', ')}`)
  },
)
