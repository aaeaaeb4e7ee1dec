import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { testExamplesOf } from './page-program.js'

useSteadyClock()

const cluster = await startCluster()
t.teardown(() => cluster.close())

testExamplesOf('README.md', cluster.pdAddresses[0])
