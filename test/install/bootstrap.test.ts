/** The set-up script on machines that are not ready for it: what it says, and when it has nothing to do. */
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { allButAddon, buildTools, Checkout, nothing } from './checkout.js'
import { writeFiles } from './kit.js'

t.test('a checkout that is set up and cannot be written runs as it is', async t => {
  t.same(
    new Checkout(t)
      .dropRoot()
      .stamp(...allButAddon, 'addon')
      .makeReadOnly()
      .bootstrap(),
    nothing,
  )
})

t.test('one that is not set up and cannot be written says so, without a stack', async t => {
  const { code, says } = new Checkout(t).dropRoot().makeReadOnly().bootstrap()
  t.equal(code, 1)
  t.match(says, /not set up, and cannot be written/)
  t.notMatch(says, /^\s+at /m)
})

t.test('a missing package and no way to install it: the command to give as root', async t => {
  const withoutSudo = new Checkout(t, ['apt-get']).dropRoot().bootstrap()
  t.equal(withoutSudo.code, 1)
  t.match(
    withoutSudo.says,
    /needed and not found: .*g\+\+.*there is no sudo: please run this as root[^]*apt-get install -y .*g\+\+/,
  )
  const withPassword = new Checkout(t, ['apt-get', 'sudo']).dropRoot().bootstrap()
  t.match(withPassword.says, /sudo asks for a password here: please run this as root/)
  const withoutApt = new Checkout(t, []).dropRoot().bootstrap()
  t.match(withoutApt.says, /this system has no apt-get, please install them/)
  for (const { says } of [withoutSudo, withPassword, withoutApt]) t.notMatch(says, /^\s+at |ENOENT/m)
})

t.test('flatc is needed only when a test asks for it', async t => {
  const checkout = new Checkout(t, ['apt-get', ...buildTools]).dropRoot().stamp(...allButAddon, 'addon')
  t.same(checkout.bootstrap('--runtime'), nothing)
  t.match(checkout.bootstrap('--flatc').says, /apt-get install -y flatbuffers-compiler$/m)
})

t.test('npm start installs no package that is only a peer, such as TypeScript, and needs none', async t => {
  const checkout = new Checkout(t).stamp('typescript', 'addon')
  writeFiles(checkout.folder, { 'path/npm': '#!/bin/sh\necho "$@" > installed' })
  chmodSync(join(checkout.folder, 'path/npm'), 0o755)
  t.equal(checkout.bootstrap('--runtime').code, 0)
  t.match(checkout.read('installed'), /^ci --omit=dev --legacy-peer-deps /)
  t.equal(checkout.bootstrap().code, 0)
  t.notMatch(checkout.read('installed'), '--legacy-peer-deps')
  interface Locked {
    peer?: true
    dev?: true
    devOptional?: true
    peerDependencies?: object
    peerDependenciesMeta?: Record<string, { optional?: true }>
  }
  const { packages } = JSON.parse(checkout.read('package-lock.json')!) as { packages: Record<string, Locked> }
  const isInstalled = (one?: Locked): boolean => one !== undefined && !(one.peer ?? one.dev ?? one.devOptional)
  const neededPeers = Object.values(packages)
    .filter(isInstalled)
    .flatMap(one => Object.keys(one.peerDependencies ?? {}).filter(name => !one.peerDependenciesMeta?.[name]?.optional))
  t.ok(neededPeers.includes('asn1js'))
  t.strictSame(
    neededPeers.filter(name => !isInstalled(packages[`node_modules/${name}`])),
    [],
  )
})
