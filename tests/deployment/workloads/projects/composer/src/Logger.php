<?php

namespace App;

class Logger extends \Psr\Log\NullLogger
{
}
