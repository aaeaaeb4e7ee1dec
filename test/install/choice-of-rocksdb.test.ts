/** Which RocksDB a clone compiles against, and what it says when it has none that suits. */
import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { pinnedPackages } from '#scripts/install/pinned-runtime.mjs'
import { allButAddon, buildTools, Checkout, nothing } from './checkout.js'
import { writeFiles } from './kit.js'

t.test('another RocksDB makes the addon be built again, against the system from 7.8 to 11', async t => {
  const checkout = new Checkout(t, ['micromamba', ...buildTools]).stamp(...allButAddon, 'addon')
  t.same(checkout.bootstrap(), nothing)
  for (const version of ['7.10.2', '11.8.1']) {
    t.match(checkout.installRocksdb(version).bootstrap(), { code: 0, says: /compiling the storage addon: done/ })
  }
  t.notMatch(checkout.read('build/Release/karst.node'), 'karst_prefix')
  t.equal(checkout.read('installed'), undefined)
})

t.test('an unsuitable RocksDB is named before anything is compiled, with the ways on', async t => {
  const checkout = new Checkout(t).stamp(...allButAddon)
  for (const version of ['6.11.4', '7.7.8', '12.0.0']) {
    const { code, says } = checkout.installRocksdb(version).bootstrap()
    t.equal(code, 1)
    t.match(says, `karst: this system has RocksDB ${version} in `)
    t.match(says, /needs a version from 7\.8 to 11[^]*micromamba or conda[^]*archive/)
    t.notMatch(says, 'compiling')
  }
})

t.test('an old compiler is named before anything is compiled', async t => {
  const checkout = new Checkout(t, ['make', 'python3']).stamp(...allButAddon)
  writeFiles(checkout.folder, { 'path/g++': '#!/bin/sh\n[ "$1" = -dumpversion ] && echo 9' })
  t.match(checkout.bootstrap(), { code: 1, says: /^karst: .* needs g\+\+ 16 or newer, and this system has g\+\+ 9\./ })
})

t.test('with micromamba, an unsuitable RocksDB is replaced by the pinned runtime, whose Node runs karst', async t => {
  const checkout = new Checkout(t, ['micromamba', ...buildTools]).stamp(...allButAddon)
  t.equal(checkout.bootstrap().code, 0)
  t.match(checkout.installRocksdb('6.11.4').bootstrap(), { code: 0, says: /RocksDB 6\.11\.4.*using the pinned Node/ })
  t.match(checkout.read('build/pinned/karst.node'), '-Dkarst_prefix=')
  t.equal(checkout.read('build/Release/karst.node'), undefined, 'the addon for the earlier RocksDB is gone')
  t.same(checkout.bootstrap(), nothing)

  writeFiles(checkout.folder, { 'native/addon.cc': '// edited' })
  t.match(checkout.bootstrap().says, 'compiling')
  const prefix = join(checkout.folder, 'dist/tools/runtime')
  const channel = '--override-channels --channel conda-forge'
  t.equal(
    checkout.read('installed'),
    `create --yes --quiet --prefix ${prefix} ${channel} ${pinnedPackages().join(' ')}\n`,
  )

  const says = `pinned node ${checkout.folder}/bin/karst.mjs kv get a\n`
  t.same(checkout.node('bin/karst.mjs', 'kv', 'get', 'a'), { code: 7, says })
  const library = "import('#first-use').then(m => m.addonPath()).catch(error => console.log(error.message))"
  t.match(checkout.node('-e', library).says, `Run the program with ${prefix}/bin/node`)
})

t.test("--pinned keeps the system's addon, and each Node gets its own", async t => {
  const checkout = new Checkout(t).stamp(...allButAddon)
  t.equal(checkout.bootstrap().code, 0)
  t.match(checkout.bootstrap('--pinned'), { code: 1, says: /needs micromamba or conda/ })

  const prefix = (checkout.env['KARST_RUNTIME'] = join(checkout.folder, 'runtime'))
  const [first, ...others] = pinnedPackages()
  const install = (pin: string): void => {
    writeFiles(prefix, { [`conda-meta/${`${pin}=any`.split('=').slice(0, 3).join('-')}.json`]: '', 'bin/.keep': '' })
  }
  others.forEach(install)
  t.match(checkout.bootstrap('--pinned'), { code: 1, says: `which lacks ${first}.` })
  install(first!)
  t.equal(checkout.bootstrap('--pinned').code, 0)
  t.same(checkout.bootstrap(), nothing)

  const addon = (): string => checkout.node('-e', "import('#first-use').then(m => console.log(m.addonPath()))").says
  writeFiles(prefix, { 'bin/node': '' })
  t.equal(addon(), `${checkout.folder}/build/Release/karst.node\n`)
  rmSync(join(prefix, 'bin/node'))
  symlinkSync(process.execPath, join(prefix, 'bin/node'))
  t.equal(addon(), `${checkout.folder}/build/pinned/karst.node\n`)
})

t.test("another Node hands over to a package's own, if the package has its own RocksDB", async t => {
  const checkout = new Checkout(t, [])
  writeFiles(checkout.folder, { 'build/Release/karst.node': '', 'node/node': '#!/bin/sh\necho own node "$2"' })
  const addon = (): string =>
    checkout.node('-e', "import('#first-use').then(m => m.addonPath()).then(console.log, e => console.log(e.message))")
      .says
  writeFiles(checkout.folder, { 'node/lib/libnode.so.137': '' })
  t.equal(addon(), `${checkout.folder}/build/Release/karst.node\n`)
  writeFiles(checkout.folder, { 'node/lib/librocksdb.so.11': '' })
  t.match(addon(), `Run the program with ${checkout.folder}/node/node`)
  t.same(checkout.node('bin/karst.mjs', 'store'), { code: 0, says: 'own node store\n' })
})

t.test('a Mac is told that servers need Linux, and not to install Debian packages', async t => {
  const checkout = new Checkout(t, []).stamp(...allButAddon)
  const onMac = ['--import', "data:text/javascript,Object.defineProperty(process, 'platform', { value: 'darwin' })"]
  const library = "import('#first-use').then(m => m.addonPath()).catch(error => console.log(error.message))"
  for (const args of [['scripts/bootstrap.mjs'], ['-e', library]]) {
    const { says } = checkout.node(...onMac, ...args)
    t.match(says, /servers need Linux, and this is macOS/)
    t.notMatch(says, /apt-get|librocksdb/)
  }
  t.same(checkout.node(...onMac, 'scripts/bootstrap.mjs', '--dist'), nothing, 'the client can be built there')
})
