import t from 'tap'
import { barrierTtlMsMax, Identity, type Denial, type Role } from '../../src/common/roles.js'
import { pageRoutes, pdPrefix, pdRoutes, roleFor } from '../../src/http/routes.js'

const routes = [...pageRoutes, ...pdRoutes.map(route => ({ ...route, path: pdPrefix + route.path }))]

t.test('every HTTP route gets the role of its own row', async t => {
  t.ok(routes.length > 120, 'the routes were found')
  t.same(
    routes.filter(({ method, path, role }) => roleFor({ method, path: path.replace(/\{\w+\}/g, '1') }) !== role),
    [],
  )
})

t.test('over HTTP, only split and scatter change anything below admin', async t => {
  t.same(
    routes.filter(({ method, writes }) => writes === (method === 'GET')),
    [],
    'all methods but GET write',
  )
  t.same(
    routes.filter(({ writes, role }) => writes && role !== 'admin').map(({ name }) => name),
    ['POST regions/split', 'POST regions/scatter'],
  )
  t.same(
    routes.filter(({ writes, access }) => writes && access.startsWith('any')),
    [],
    'and none is open without TLS',
  )
})

t.test('an HTTP request without a row needs admin, unless it is a GET next to others', async t => {
  for (const route of [
    'GET /new',
    'GET /statusx',
    'PUT /pd/api/v1/stores',
    'POST /pd/api/v1/regions/x',
    'GET /pd/api/v1/admin/log',
  ]) {
    const [method = '', path = ''] = route.split(' ')
    t.equal(roleFor({ method, path }), 'admin', route)
  }
  t.equal(roleFor({ method: 'GET', path: '/pd/api/v1/regions/cpu' }), 'read-only')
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
