import { testExamplesOf } from './page-program.js'

testExamplesOf('README.md')
