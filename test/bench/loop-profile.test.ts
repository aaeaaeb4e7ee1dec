import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Profiler } from 'node:inspector'
import t from 'tap'
import { profileDuring, profilingEnvironment, samplesOf } from '../../bench/sql/loop-profile.js'

/** A profile with one stack, in which the frame at depth `n` has 10 to the power of `n` samples. */
const stack = (...frames: readonly string[]): Profiler.Profile => ({
  startTime: 0,
  endTime: 1,
  nodes: frames.map((name, id) => ({
    id,
    hitCount: 10 ** id,
    children: id + 1 < frames.length ? [id + 1] : [],
    callFrame: {
      functionName: name,
      url: name.startsWith('node:') ? name : name.includes('/') ? `file:///usr/src/karst/${name}` : '',
      scriptId: '',
      lineNumber: 0,
      columnNumber: 0,
    },
  })),
})

t.test('sockets, framing and their codecs count as transport; Raft, handlers and promises do not', t => {
  const receive = ['node:internal/stream_base_commons', 'node_modules/ws/lib/receiver.js', 'dist/src/wire/codec.js']
  t.same(samplesOf([stack(...receive, 'dist/src/store/loop/turn.js', 'dist/src/common/env.js')]), {
    busy: 11_111,
    transport: 111,
  })
  const send = stack('dist/src/store/loop/turn.js', 'dist/src/transport/peers/raft-links.js', 'node:net', 'writeBuffer')
  t.same(samplesOf([send, stack('(idle)'), stack('(program)')]), { busy: 1_112, transport: 1_110 })
  t.same(samplesOf([stack('processTicksAndRejections', 'runMicrotasks')]), { busy: 11, transport: 1 })
  t.end()
})

t.test('a running process can be profiled repeatedly', async t => {
  const folder = t.testdir()
  const code = `process.on('message', () => {
    for (const before = process.cpuUsage(); process.cpuUsage(before).user < 50_000; );
    process.send('done')
  }).send('ready')`
  const child = spawn(process.execPath, ['-e', code], {
    env: { ...process.env, ...profilingEnvironment(folder) },
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  t.teardown(() => {
    child.kill()
  })
  await once(child, 'message')
  for (let round = 0; round < 2; round++) {
    const { busy, transport } = await profileDuring([child.pid!], folder, () => {
      child.send('work')
      return once(child, 'message')
    })
    t.ok(busy > transport, `${transport} of ${busy} samples`)
  }
})
