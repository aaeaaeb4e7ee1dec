import t from 'tap'
import { barrierTtlMsMax, Identity, listedRole, routeEntries } from '../../../src/common/roles.js'
import type { Denial, Role } from '../../../src/common/roles.js'
import { routes } from '../../../src/server/http/pd-api/routes.js'

const pdRoutes = Object.values(routes)
  .flat()
  .map(({ method, path }) => `${method} /pd/api/v1/${path.replace(/\{\w+\}/g, '1')}`)
const pages = [
  '/',
  '/status',
  '/live',
  '/ready',
  '/metrics',
  '/config',
  '/regions',
  '/region/1',
  '/dashboard',
  '/dashboard/main.js',
  '/dashboard/api/overview',
].map(path => `GET ${path}`)

t.test('src/common/roles.ts lists every route of the three protocols', async t => {
  t.ok(pdRoutes.length > 90, 'the routes were found')
  t.same(
    [...pdRoutes, ...pages, 'POST /dashboard/api/playground'].filter(route => listedRole(route) === undefined),
    [],
  )
})

t.test('it lists no route twice', async t => {
  const listed = routeEntries.map(([route]) => route)
  t.same(
    listed.filter((route, at) => listed.indexOf(route) !== at),
    [],
  )
})

t.test('over HTTP, only split and scatter change anything below admin', async t => {
  t.same(
    pdRoutes.filter(route => !route.startsWith('GET') && listedRole(route) !== 'admin'),
    ['POST /pd/api/v1/regions/split', 'POST /pd/api/v1/regions/scatter'],
  )
})

t.test('an identity denies what its role lacks, and what is not listed', async t => {
  const denials: Denial[] = []
  const as = (role: Role): Identity => new Identity('app', role, denial => denials.push(denial))
  t.equal(as('read-only').denial('RawGet', 'read-only'), undefined)
  t.match(as('read-only').denial('RawPut', 'read-write'), /RawPut needs the role read-write.*"app" has read-only/)
  t.same(denials, [{ commonName: 'app', role: 'read-only', route: 'RawPut', needs: 'read-write' }])
  for (const route of [
    'NewRequest',
    '/new.Service/Call',
    'GET /new',
    'GET /statusx',
    'PUT /pd/api/v1/stores',
    'constructor',
  ]) {
    t.match(as('read-write').denial(route), /needs the role admin/, `${route} is not listed`)
  }
  t.equal(as('read-only').barrierDenial(barrierTtlMsMax), undefined)
  t.match(as('read-write').barrierDenial(barrierTtlMsMax + 1), /needs the role admin/)
  t.equal(as('admin').actingFor('other', 'read-only').role, 'read-only')
  t.equal(as('read-only').actingFor('other', 'admin').role, 'read-only')
})
