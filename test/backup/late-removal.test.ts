/** A late step of a keyspace's removal, or of an abandon, leaves alone what a restore has brought back meanwhile. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { programPath } from '#package'
import { forgetRestore } from '../../src/backup/abandon.js'
import { isFenceRefusal, type ClusterLink } from '../../src/backup/cluster-link.js'
import { firstKeyIn } from '../../src/backup/contents.js'
import { createBackup } from '../../src/backup/create.js'
import { abandonKeyspace, restoreToAbandon } from '../../src/backup/keyspace/restore.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { err } from '../../src/common/result.js'
import { firstReadTimes } from '../../src/meta/histories.js'
import { keyspaceRanges, keyspacesOf } from '../../src/meta/keyspaces.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { losingResponse, onFaultyLink, type Fault } from './faulty-link.js'
import { onCluster } from './kit.js'
import { markOther, remove, rule, startSource, work, type Command } from './late-kit.js'

useSteadyClock()
const { source, storage, restore, toPoint, abandon, fill, abandonFill, interrupt, halfFilled, disabled } =
  await startSource(t)

await t.test('a suspended removal does not begin again once its number is restored', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await disabled.first(target)
  let isHeld = false
  const fault: Fault = async ({ name }) => {
    if (name !== 'RawExport' || isHeld) return undefined
    isHeld = true
    await onCluster(target, remove)
    await disabled.first(target)
    return undefined
  }
  await t.rejects(onFaultyLink(target, fault, remove), /another command has finished/)
  await target.client().pd.changeKeyspace({ action: 'enabled', name: 'shop' })
  t.ok(await target.client({ keyspace: 1 }).raw.get('raw'))
})

await t.test("the late last step of an abandon does not end the keyspace's next restore", async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await halfFilled.first(target)
  const { name, id } = await onCluster(target, async link => keyspacesOf(await fetchRegistry(link)).byId(1)!)
  await onCluster(target, abandonFill)
  await halfFilled.first(target)
  const late = target.client().pd.changeKeyspace({ action: 'finishRemoval', name, id })
  await t.rejects(late, /another command has finished/)
  t.match(await onCluster(target, fill), { isResumed: true })
})

/** Runs a removal that is suspended before `step` while `meanwhile` runs. @returns its error */
const removalAround = (
  target: Cluster,
  command: Command,
  meanwhile: () => Promise<unknown>,
  step = 'finishRemoval',
): Promise<unknown> =>
  onCluster(target, async link => {
    const { pd } = link
    const change = pd.changeKeyspace.bind(pd)
    pd.changeKeyspace = async request => {
      if (request.action === step) {
        pd.changeKeyspace = change
        await meanwhile()
      }
      return await change(request)
    }
    return await command(link).catch((error: unknown) => error)
  })

await t.test("the late last step of an abandon does not end the next restore's abandon", async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await halfFilled.first(target)
  const outcome = await removalAround(target, abandonFill, async () => {
    await onCluster(target, abandonFill)
    await halfFilled.first(target)
    const { name, id } = keyspacesOf(await onCluster(target, fetchRegistry)).byId(1)!
    await target.client().pd.changeKeyspace({ action: 'beginRemoval', name, id })
  })
  t.ok(isFenceRefusal(outcome))
  const firstKey = (link: ClusterLink) => firstKeyIn(link, 'raw', keyspaceRanges(1)[0])
  t.ok(await onCluster(target, firstKey), 'the second restore has left rows')
  await onCluster(target, abandonFill)
  t.equal(await onCluster(target, firstKey), undefined)
})

for (const [state, next] of Object.entries({ unfinished: halfFilled.first, finished: disabled.first })) {
  await t.test(`the late last step of a removal learns of the number's ${state} restore`, async t => {
    const target = await startCluster({ stores: 1 })
    t.teardown(() => target.close())
    await disabled.first(target)
    const outcome = await removalAround(target, remove, async () => {
      await onCluster(target, remove)
      await next(target)
    })
    t.ok(isFenceRefusal(outcome), String(outcome))
  })
}

const comebacks = {
  keyspace: disabled.first,
  cluster: async (target: Cluster) => {
    await onCluster(target, restore)
    await target.client().pd.changeKeyspace({ action: 'disabled', name: 'shop' })
  },
}
for (const [restored, comeBack] of Object.entries(comebacks)) {
  await t.test(`the late last step of a removal does not end the one after a restore of the ${restored}`, async t => {
    const target = await startCluster({ stores: 1 })
    t.teardown(() => target.close())
    await disabled.first(target)
    const outcome = await removalAround(target, remove, async () => {
      await onCluster(target, remove)
      await comeBack(target)
      await target.client().pd.changeKeyspace({ action: 'beginRemoval', name: 'shop', id: 1 })
    })
    t.ok(isFenceRefusal(outcome), String(outcome))
    const firstKey = (link: ClusterLink) => firstKeyIn(link, 'raw', keyspaceRanges(1)[0])
    t.ok(await onCluster(target, firstKey), 'the keyspace has rows again')
    await onCluster(target, remove)
    t.equal(await onCluster(target, firstKey), undefined)
  })

  await t.test(`the late first step of a removal deletes no rows of a restore of the ${restored}`, async t => {
    const target = await startCluster({ stores: 1 })
    t.teardown(() => target.close())
    await disabled.first(target)
    const meanwhile = () => onCluster(target, remove).then(async () => await comeBack(target))
    const outcome = await removalAround(target, remove, meanwhile, 'beginRemoval')
    t.ok(isFenceRefusal(outcome), String(outcome))
    await target.client().pd.changeKeyspace({ action: 'enabled', name: 'shop' })
    t.same(await target.client({ keyspace: 1 }).raw.get('raw'), utf8('restored'))
  })
}

await t.test('a removal that waits at its prompt learns of a restore', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await disabled.first(target)
  const onTerminal = '--import=data:text/javascript,process.stdin.isTTY=true'
  const args = ['ctl', 'keyspace', 'remove', 'shop', '--pd', target.pdAddresses.join()]
  const command = spawn(process.execPath, [onTerminal, programPath, ...args])
  t.teardown(() => command.kill())
  let text = ''
  command.stderr.on('data', chunk => (text += String(chunk)))
  await waitFor('the prompt', patienceMs, () => Promise.resolve(text.includes('Type its name') || undefined))
  await onCluster(target, remove)
  await onCluster(target, fill)
  command.stdin.end('shop\n')
  t.same(await once(command, 'close'), [1, null])
  t.match(text, /a restore has changed keyspace "shop"/)
  t.same(await target.client({ keyspace: 1 }).raw.get('raw'), utf8('restored'))
})

await t.test('the late first step of a removal learns that another command has finished it', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await halfFilled.first(target)
  const outcome = await removalAround(target, abandonFill, () => onCluster(target, abandonFill), 'beginRemoval')
  t.ok(isFenceRefusal(outcome), String(outcome))
})

await t.test('the late first step of a removal spares a number that an abandoned restore has brought back', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  const { pd } = target.client()
  await pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
  await pd.changeKeyspace({ action: 'disabled', name: 'shop' })
  const meanwhile = async () => {
    await onCluster(target, remove)
    await interrupt(target)
    await onCluster(target, abandon)
    await target.client({ keyspace: 1 }).raw.put('raw', 'client')
    await pd.changeKeyspace({ action: 'disabled', name: 'shop' })
  }
  const outcome = await removalAround(target, remove, meanwhile, 'beginRemoval')
  t.ok(isFenceRefusal(outcome), String(outcome))
  await pd.changeKeyspace({ action: 'enabled', name: 'shop' })
  t.same(await target.client({ keyspace: 1 }).raw.get('raw'), utf8('client'))
})

await t.test("a late abandon leaves the next restore's placement rules", async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await halfFilled.first(target)
  const { pd } = target.client()
  const copy = () => pd.setPlacement(JSON.stringify([{ ...rule, id: 'all-keyspace-1-raw' }]))
  await copy()
  const outcome = await onCluster(target, link => {
    const getPlacement = link.pd.getPlacement.bind(link.pd)
    link.pd.getPlacement = async () => {
      link.pd.getPlacement = getPlacement
      await onCluster(target, abandonFill)
      await halfFilled.first(target)
      await copy()
      return await getPlacement()
    }
    return abandonFill(link).catch((error: unknown) => error)
  })
  t.ok(isFenceRefusal(outcome), String(outcome))
  t.match(await pd.getPlacement(), 'all-keyspace-1-raw')
  await onCluster(target, abandonFill)
  t.notMatch(await pd.getPlacement(), 'all-keyspace-1-raw')
})

await t.test('a number that returns does not inherit the point of an earlier restore', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await onCluster(target, toPoint)
  const registry = (await onCluster(source, fetchRegistry)).encode()
  await target.client().pd.changeKeyspace({ action: 'disabled', name: 'shop' })
  await onCluster(target, remove)
  await onCluster(target, link => link.callPd('RestoreRegistry', { registry, isCheck: false }))
  const revived = await onCluster(target, fetchRegistry)
  t.equal(keyspacesOf(revived).byId(1)!.state, 'enabled')
  t.equal(firstReadTimes(revived).get(1), undefined)
})

await t.test('an abandon finishes if PD refuses to delete the copied placement rules', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  const abandonWith = async (fault: Fault) => {
    await halfFilled.first(target)
    await target.client().pd.setPlacement(JSON.stringify([{ ...rule, id: 'all-keyspace-1-raw' }]))
    let count = 0
    const first: Fault = sent => (sent.name === 'SetPlacement' && ++count === 1 ? fault(sent) : undefined)
    const warnings = await onFaultyLink(target, first, abandonFill)
    t.equal(keyspacesOf(await onCluster(target, fetchRegistry)).byId(1)!.state, 'removed')
    return warnings
  }
  t.same(await abandonWith(losingResponse), [], 'the repetition finds no rule')
  const refused = { answered: true, result: err({ kind: 'InvalidArgument', reason: 'no voter' } as const) } as const
  t.match(await abandonWith(() => refused), [/all-keyspace-1-raw.*no voter.*placement delete/])
})

await t.test('the late first step of an abandon does not end the next restore', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await halfFilled.first(target)
  const chosen = await onCluster(target, link => restoreToAbandon(link, storage, 'shop'))
  const meanwhile = () => onCluster(target, abandonFill).then(() => halfFilled.first(target))
  const outcome = await removalAround(target, abandonFill, meanwhile, 'beginRemoval')
  t.ok(isFenceRefusal(outcome), String(outcome))
  await t.rejects(
    onCluster(target, link => abandonKeyspace(link, chosen!)),
    /has ended meanwhile/,
  )
  t.match(await onCluster(target, fill), { isResumed: true })
})

await t.test('the late last step of a removal leaves a tombstone that a cluster restore brings back', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await target.client().pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
  await target.client({ keyspace: 1 }).raw.put('raw', 'own')
  for (const action of ['disabled', 'beginRemoval']) await target.client().pd.changeKeyspace({ action, name: 'shop' })
  const own = new DirectoryStorage(t.testdir())
  await onCluster(target, link =>
    createBackup(link, own, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  const outcome = await removalAround(target, remove, async () => {
    await onCluster(target, remove)
    await onCluster(target, link => restoreBackup(link, own, work))
  })
  t.ok(isFenceRefusal(outcome), String(outcome))
  const firstKey = (link: ClusterLink) => firstKeyIn(link, 'raw', keyspaceRanges(1)[0])
  t.ok(await onCluster(target, firstKey), 'the tombstone has rows again')
  await onCluster(target, remove)
  t.equal(await onCluster(target, firstKey), undefined)
})

await t.test('a removal does not end while a restore of the cluster is unfinished', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await disabled.first(target)
  t.match(String(await removalAround(target, remove, () => markOther(target))), /a restore is unfinished/)
  await onCluster(target, forgetRestore)
  await onCluster(target, remove)
  t.equal(keyspacesOf(await onCluster(target, fetchRegistry)).byId(1)!.state, 'removed')
})

await t.test('the last step of a removal can be repeated', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await disabled.first(target)
  t.equal(await removalAround(target, remove, () => onCluster(target, remove)), undefined)
})
